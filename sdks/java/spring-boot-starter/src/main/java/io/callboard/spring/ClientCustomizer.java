package io.callboard.spring;

import io.callboard.sdk.Client;

/** A bean that changes the client's settings, for example to add a token provider. */
@FunctionalInterface
public interface ClientCustomizer {
  /** Changes the builder after the properties have been applied. */
  void customize(Client.Builder builder);
}
