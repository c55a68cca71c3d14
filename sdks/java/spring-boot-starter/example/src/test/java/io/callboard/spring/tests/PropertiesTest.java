package io.callboard.spring.tests;

import static org.assertj.core.api.Assertions.assertThat;

import io.callboard.sdk.Transport;
import io.callboard.spring.CallboardProperties;
import io.callboard.spring.CallboardProperties.ClientProperties;
import java.time.Duration;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.MapConfigurationPropertySource;

class PropertiesTest {
  private static ClientProperties bind(Map<String, String> properties) {
    Binder binder = new Binder(new MapConfigurationPropertySource(properties));
    return binder.bindOrCreate("callboard", CallboardProperties.class).client();
  }

  @Test
  void routingIsLeftToTheSdkUnlessItIsSet() {
    assertThat(bind(Map.of())).isEqualTo(new ClientProperties(Duration.ofSeconds(30), Transport.STREAM));
    assertThat(bind(Map.of("callboard.client.routing", "off")).routing()).isFalse();
  }
}
