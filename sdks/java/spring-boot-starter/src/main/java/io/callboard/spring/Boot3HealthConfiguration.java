package io.callboard.spring;

import io.callboard.sdk.HostHealth;
import org.springframework.boot.actuate.health.Health;
import org.springframework.boot.actuate.health.HealthIndicator;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;

/** The health indicator for Spring Boot 3. The health types are in different packages in Boot 3 and 4. */
@Configuration(proxyBeanMethods = false)
@ConditionalOnClass(HealthIndicator.class)
@ConditionalOnBean(CallboardHost.class)
@Conditional(HealthEnabledCondition.class)
class Boot3HealthConfiguration {
  @Bean
  @ConditionalOnMissingBean(name = "callboardHealthIndicator")
  HealthIndicator callboardHealthIndicator(CallboardHost host) {
    return () -> {
      HostHealth health = host.health();
      return health.connected()
          ? Health.up().withDetail("nodes", health.nodes()).build()
          : Health.down().withDetail("reason", health.reason().orElse("")).build();
    };
  }
}
