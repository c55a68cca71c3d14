package io.callboard.spring;

import io.callboard.sdk.Host;

/** A bean that changes the host's settings, for example to add a token provider. */
@FunctionalInterface
public interface HostCustomizer {
  /** Changes the builder after the properties and the actor beans have been applied. */
  void customize(Host.Builder builder);
}
