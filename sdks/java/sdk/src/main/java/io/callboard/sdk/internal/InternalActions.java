package io.callboard.sdk.internal;

import com.google.protobuf.Descriptors.MethodDescriptor;
import com.google.protobuf.Descriptors.ServiceDescriptor;
import io.callboard.options.v1.Options;
import io.callboard.sdk.ActorDefinition;
import io.callboard.sdk.ActorSettings;
import java.util.Optional;

/** Determines which actions are internal. */
public final class InternalActions {
  private InternalActions() {}

  /**
   * Returns whether the type's settings or its proto mark an action as internal.
   *
   * @param type the definition
   * @param settings the type's settings
   * @param action the action's name
   * @return true if calls from clients are rejected
   */
  public static boolean isInternal(ActorDefinition<?, ?> type, ActorSettings settings, String action) {
    ActorSettings.ActionSettings own = settings.actions().get(action);
    if (own != null && own.internal()) {
      return true;
    }
    return service(type).map(service -> service.findMethodByName(action)).filter(InternalActions::hasOption).isPresent();
  }

  /**
   * Returns the proto service that a type implements.
   *
   * @param type the definition
   * @return the service, or empty if the type has none
   */
  public static Optional<ServiceDescriptor> service(ActorDefinition<?, ?> type) {
    return type.file().stream()
        .flatMap(file -> file.getServices().stream())
        .filter(service -> service.getFullName().equals(type.service()))
        .findFirst();
  }

  private static boolean hasOption(MethodDescriptor method) {
    return method.getOptions().getExtension(Options.action).getInternal();
  }
}
