package io.callboard.sdk;

/** Which nodes a host serves. */
public enum HostMode {
  /** Serves every node of the cluster. The host discovers the nodes through the configured addresses. */
  CLUSTER,
  /** Serves only the configured node. Use this for a host that is deployed next to its node. */
  SIDECAR
}
