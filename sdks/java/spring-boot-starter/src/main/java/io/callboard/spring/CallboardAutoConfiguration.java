package io.callboard.spring;

import io.callboard.sdk.Client;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBooleanProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.http.ProblemDetail;

/** Provides a client, hosts the application's actor beans, and maps failed calls to HTTP responses. */
@AutoConfiguration
@EnableConfigurationProperties(CallboardProperties.class)
@Import({HostConfiguration.class, Boot3HealthConfiguration.class, Boot4HealthConfiguration.class})
public class CallboardAutoConfiguration {
  @Bean
  @ConditionalOnMissingBean
  Client callboardClient(CallboardProperties properties, ObjectProvider<ClientCustomizer> customizers) {
    Client.Builder builder = properties.clientBuilder();
    customizers.orderedStream().forEach(customizer -> customizer.customize(builder));
    return builder.build();
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnWebApplication
  @ConditionalOnClass(ProblemDetail.class)
  @ConditionalOnBooleanProperty(name = "callboard.problem-details.enabled", matchIfMissing = true)
  static class WebConfiguration {
    @Bean
    @ConditionalOnMissingBean
    CallboardExceptionHandler callboardExceptionHandler() {
      return new CallboardExceptionHandler();
    }
  }
}
