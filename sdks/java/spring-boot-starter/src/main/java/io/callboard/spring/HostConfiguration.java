package io.callboard.spring;

import io.callboard.sdk.Actor;
import io.callboard.sdk.Host;
import io.callboard.sdk.StreamType;
import io.callboard.sdk.WorkflowDefinition;
import java.util.function.Supplier;
import org.springframework.aop.framework.autoproxy.AutoProxyUtils;
import org.springframework.aop.scope.ScopedProxyUtils;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.boot.autoconfigure.condition.AnyNestedCondition;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBooleanProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Conditional;
import org.springframework.context.annotation.Configuration;

/** Hosts the actor, workflow and stream type beans, unless the application has its own {@link Host} bean. */
@Configuration(proxyBeanMethods = false)
@Conditional(HostConfiguration.HasHostedBeans.class)
@ConditionalOnMissingBean(Host.class)
@ConditionalOnBooleanProperty(name = "callboard.host.enabled", matchIfMissing = true)
class HostConfiguration {
  static class HasHostedBeans extends AnyNestedCondition {
    HasHostedBeans() {
      super(ConfigurationPhase.REGISTER_BEAN);
    }

    @ConditionalOnBean(Actor.class)
    static class Actors {}

    @ConditionalOnBean(WorkflowDefinition.class)
    static class Workflows {}

    @ConditionalOnBean(StreamType.class)
    static class Streams {}
  }

  @Bean
  CallboardHost callboardHost(CallboardProperties properties, ListableBeanFactory beans, ObjectProvider<HostCustomizer> customizers) {
    // The actors are looked up when the host starts, so they may depend on any bean, including this one.
    Supplier<Host.Builder> configured = () -> {
      Host.Builder builder = properties.hostBuilder();
      for (String name : beans.getBeanNamesForType(Actor.class)) {
        if (!ScopedProxyUtils.isScopedTarget(name)) {
          builder.actor(instances(beans, name));
        }
      }
      beans.getBeansOfType(WorkflowDefinition.class).values().forEach(builder::workflow);
      beans.getBeansOfType(StreamType.class).values().forEach(builder::stream);
      customizers.orderedStream().forEach(customizer -> customizer.customize(builder));
      return builder;
    };
    return new CallboardHost(configured, properties.host().startupTimeout());
  }

  /** Requests class-based proxies. An interface-based proxy would lack the actions, which are methods of the class. */
  @Bean
  static BeanFactoryPostProcessor callboardActorProxies() {
    return beans -> {
      for (String name : beans.getBeanNamesForType(Actor.class, true, false)) {
        if (beans.containsBeanDefinition(name)) {
          beans.getBeanDefinition(name).setAttribute(AutoProxyUtils.PRESERVE_TARGET_CLASS_ATTRIBUTE, true);
        }
      }
    };
  }

  /** Looks the bean up for each turn, so that its scope applies. */
  @SuppressWarnings("unchecked") // The actor's own definition determines the state type.
  private static Supplier<Actor<Object>> instances(ListableBeanFactory beans, String name) {
    return () -> (Actor<Object>) beans.getBean(name);
  }
}
