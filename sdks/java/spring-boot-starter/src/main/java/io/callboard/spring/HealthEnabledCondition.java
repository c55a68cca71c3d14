package io.callboard.spring;

import org.springframework.context.annotation.Condition;
import org.springframework.context.annotation.ConditionContext;
import org.springframework.core.env.PropertyResolver;
import org.springframework.core.type.AnnotatedTypeMetadata;

/** Replaces {@code @ConditionalOnEnabledHealthIndicator}, which is in different modules in Boot 3 and 4. */
final class HealthEnabledCondition implements Condition {
  @Override
  public boolean matches(ConditionContext context, AnnotatedTypeMetadata metadata) {
    PropertyResolver properties = context.getEnvironment();
    boolean byDefault = properties.getProperty("management.health.defaults.enabled", Boolean.class, true);
    return properties.getProperty("management.health.callboard.enabled", Boolean.class, byDefault);
  }
}
