package io.callboard.sdk.internal;

import io.callboard.host.v1.Hello;
import io.callboard.host.v1.Register;
import java.time.Duration;
import java.util.Map;
import java.util.function.Consumer;

/**
 * The settings that all sessions of a host share.
 *
 * @param access the connection settings
 * @param system the system that the types belong to
 * @param engines the engines by type name
 * @param workflows starts an execution, by workflow name
 * @param loader the context class loader of workflow threads
 * @param registration the message that registers the types
 * @param labels labels that the node may use for placement
 * @param instanceId the id of this host process
 * @param credits the maximum number of concurrent turns across all sessions
 * @param strictLimit enforces the credits if the nodes ask for that
 * @param drainTimeout how long a drain may take
 */
public record HostSettings(
    ConnectionSettings access,
    String system,
    Map<String, TurnEngine<?, ?>> engines,
    Map<String, Consumer<WorkflowExecution>> workflows,
    ClassLoader loader,
    Register registration,
    Map<String, String> labels,
    String instanceId,
    int credits,
    StrictLimit strictLimit,
    Duration drainTimeout) {

  Hello hello(int turns) {
    return Hello.newBuilder()
        .setProtocolMajor(Version.PROTOCOL_MAJOR)
        .setProtocolMinor(Version.PROTOCOL_MINOR)
        .setSdkName("callboard-java")
        .setSdkVersion(Version.SDK)
        .setRuntime("Java " + Runtime.version() + " (" + System.getProperty("java.vm.name") + ")")
        .setInstanceId(instanceId)
        .putAllLabels(labels)
        .setCredits(turns)
        .setConditionalTurns(true)
        .build();
  }
}
