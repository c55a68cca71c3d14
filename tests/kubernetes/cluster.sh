#!/usr/bin/env bash
# Runs a real Kubernetes cluster of one node, with a kubelet, containerd, kube-proxy and CoreDNS.
#
#   cluster.sh FOLDER up                      starts an empty cluster, and waits until it is ready
#   cluster.sh FOLDER in COMMAND...           runs a command in the cluster's network, with its DNS, kubectl and helm
#   cluster.sh FOLDER image NAMES TREE [CMD]  imports a directory as an image of $IMAGE_USER; NAMES has commas, and CMD is a JSON list
#   cluster.sh FOLDER down                    stops the cluster, and keeps only FOLDER/logs
#
# No image is pulled. The cluster runs in its own namespaces and cgroup, and its network has no route to the outside.
# It needs root, Debian, micromamba, openssl, iproute2 and cgroup v1.
set -euo pipefail

die() { echo "cluster.sh: $*" >&2; exit 1; }
[ $# -ge 2 ] || { sed -n '2,10p' "$0" | cut -c3-; exit 2; }
[ "$(id -u)" -eq 0 ] || die "only root can start a kubelet"
self=$(realpath "$0")
mkdir -p "$1"
work=$(realpath "$1")
state=$work/state
logs=$work/logs
pki=$state/pki
node=10.244.0.1
programs=$("${self%/*}/../scripts/tools.sh" kubernetes)
debian=$(realpath "$programs/..")/debian
export PATH=$programs:$debian/usr/bin:$debian/usr/sbin:$PATH KUBECONFIG=$state/admin.conf KUBECACHEDIR=$state/cache
export KUBERNETES_FOLDER=$work

# The packages are only unpacked, so that no service starts and nothing collides with Docker's containerd.
install_tools() (
  [ ! -d "$debian" ] || return 0
  mkdir -p "$debian.new/packages"
  cd "$debian.new/packages"
  apt-get update -qq || true
  apt-get download -qq -o APT::Sandbox::User=root etcd-server containerd runc containernetworking-plugins \
    busybox-static iptables libip4tc2 libip6tc2 libxtables12 libnftnl11 libmnl0 libnetfilter-conntrack3 libnfnetlink0
  for package in *.deb; do dpkg-deb -x "$package" .. && rm "$package"; done
  mv "$debian.new" "$debian"
)

# wait_for WHAT COMMAND...
wait_for() {
  local until=$((SECONDS + 400))
  until "${@:2}" >/dev/null 2>&1; do
    [ $SECONDS -lt $until ] || die "timed out waiting for $1; see $logs"
    sleep 0.3
  done
}

# === configuration ===

configure() {
  mkdir -p "$pki" "$state/cni" "$state/bin"
  local new=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2)
  "${new[@]}" -keyout "$pki/ca.key" -out "$pki/ca.pem" -subj /CN=ca 2>/dev/null
  sign() {
    "${new[@]}" -keyout "$pki/$1.key" -out "$pki/$1.pem" -subj "$2" -CA "$pki/ca.pem" -CAkey "$pki/ca.key" \
      -addext basicConstraints=CA:FALSE "${@:3}" 2>/dev/null
  }
  sign server /CN=server -addext "subjectAltName=IP:$node,IP:10.96.0.1,DNS:kubernetes.default.svc"
  sign admin /O=system:masters/CN=admin
  sign proxy /CN=front-proxy
  openssl genrsa -out "$pki/accounts.key" 2048 2>/dev/null
  cat >"$KUBECONFIG" <<END
{apiVersion: v1, kind: Config, current-context: test,
 clusters: [{name: test, cluster: {server: "https://$node:6443", certificate-authority: $pki/ca.pem}}],
 users: [{name: admin, user: {client-certificate: $pki/admin.pem, client-key: $pki/admin.key}}],
 contexts: [{name: test, context: {cluster: test, user: admin}}]}
END
  cat >"$state/containerd.toml" <<END
version = 2
root = "$state/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "local.test/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
cni = { bin_dir = "$debian/usr/lib/cni", conf_dir = "$state/cni" }
END
  cat >"$state/cni/pods.conflist" <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "isGateway": true, "hairpinMode": true,
 "ipam": {"type": "host-local", "subnet": "10.244.0.0/24", "routes": [{"dst": "10.96.0.0/24"}]}}]}
END
  # No eviction and no collection of images: the disk is shared, and nothing could be pulled again.
  cat >"$state/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: $node
authentication: {x509: {clientCAFile: $pki/ca.pem}}
cgroupDriver: cgroupfs
clusterDNS: [$node]
clusterDomain: cluster.local
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
evictionHard: {nodefs.available: "0%", imagefs.available: "0%"}
failCgroupV1: false
failSwapOn: false
imageGCHighThresholdPercent: 100
maxPods: 200
oomScoreAdj: 0
protectKernelDefaults: true
resolvConf: ""
volumePluginDir: /var/lib/volume-plugins
END
  echo "nameserver $node" >"$state/resolv.conf"
  # The audit log shows the tests what the operator writes.
  echo '--- {apiVersion: audit.k8s.io/v1, kind: Policy, omitStages: [RequestReceived],
    rules: [{level: Metadata, userGroups: ["system:serviceaccounts"]}]}' >"$state/audit.yaml"
  cat >"$state/Corefile" <<END
cluster.local {
  bind $node
  kubernetes {
    kubeconfig $KUBECONFIG test
    ttl 30
  }
}
. {
  bind $node
  template ANY ANY {
    rcode NXDOMAIN
  }
}
END
  local lib=$debian/usr/lib/$(uname -m)-linux-gnu name
  for name in iptables{,-save,-restore}; do
    printf '#!/bin/sh\nLD_LIBRARY_PATH=%s XTABLES_LIBDIR=%s/xtables exec %s %s "$@"\n' \
      "$lib" "$lib" "$debian/usr/sbin/xtables-nft-multi" "$name" >"$state/bin/$name"
    chmod +x "$state/bin/$name"
  done
}

# === the first process of the namespaces; when it ends, the kernel ends all others and drops mounts and network ===

shield_machine() {
  mount -n -t tmpfs none /run
  mount -t tmpfs none /var/lib
  mount --bind "$logs" /var/log
  # A kubelet would change these settings for the whole machine. It sees read-only files with the values that it expects.
  local setting name
  for name in vm kernel fs; do mount --bind -o ro /proc/sys/$name /proc/sys/$name; done
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    name=$(mktemp -p /run)
    echo "${setting#*=}" >"$name"
    mount --bind -o ro "$name" "/proc/sys/${setting%=*}"
  done
  # In a new mount, the root of each hierarchy is the cluster's cgroup.
  umount -R -l /sys
  mount -t sysfs -o ro none /sys
  mount -t tmpfs none /sys/fs/cgroup
  while IFS=: read -r _ name _; do
    [ -n "$name" ] || continue
    mkdir "/sys/fs/cgroup/${name#name=}"
    mount -t cgroup -o "${name/#name=/none,name=}" none "/sys/fs/cgroup/${name#name=}"
  done </proc/self/cgroup
  mount --make-rshared /
}

start() { "$@" >"$logs/$1.log" 2>&1 & }

init() {
  [ $$ -eq 1 ] || die "init is not for users"
  unset {http,https,all,no}_proxy {HTTP,HTTPS,ALL,NO}_PROXY
  PATH=$state/bin:$PATH
  shield_machine
  hostname node1
  ip link set lo up
  ip link add pods address 02:00:00:00:00:01 type bridge
  ip addr add $node/24 dev pods
  ip link set pods up
  ip route add 10.96.0.0/24 dev pods
  # Both belong to this network namespace alone.
  echo 1 >/proc/sys/net/ipv4/ip_forward
  echo 1 >/proc/sys/net/bridge/bridge-nf-call-iptables

  start etcd --data-dir /var/lib/etcd --logger zap
  start containerd --config "$state/containerd.toml"
  start kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address $node --advertise-address $node \
    --tls-cert-file "$pki/server.pem" --tls-private-key-file "$pki/server.key" --client-ca-file "$pki/ca.pem" \
    --service-account-{key,signing-key}-file="$pki/accounts.key" --service-account-issuer https://kubernetes.default.svc \
    --audit-policy-file "$state/audit.yaml" --audit-log-path "$logs/audit.log" \
    --service-cluster-ip-range 10.96.0.0/24 --authorization-mode RBAC --enable-admission-plugins OwnerReferencesPermissionEnforcement \
    --kubelet-client-certificate "$pki/admin.pem" --kubelet-client-key "$pki/admin.key" --kubelet-preferred-address-types InternalIP \
    --proxy-client-cert-file "$pki/proxy.pem" --proxy-client-key-file "$pki/proxy.key" --requestheader-client-ca-file "$pki/ca.pem" \
    --requestheader-allowed-names front-proxy --requestheader-username-headers X-Remote-User --requestheader-group-headers X-Remote-Group
  wait_for "the API server" kubectl get --raw /readyz
  start kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 --root-ca-file "$pki/ca.pem" \
    --service-account-private-key-file "$pki/accounts.key" --flex-volume-plugin-dir /var/lib/volume-plugins \
    --horizontal-pod-autoscaler-sync-period 2s --pvclaimbinder-sync-period 2s
  start kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
  start kubelet --kubeconfig "$KUBECONFIG" --config "$state/kubelet.yaml" --root-dir "$state/kubelet" --node-ip $node
  # The zeros keep it from sizing the machine's conntrack table.
  start kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode iptables --cluster-cidr 10.244.0.0/24 --oom-score-adj 0 \
    --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
  start coredns -conf "$state/Corefile"
  while :; do sleep 3600 & wait $!; done
}

# === from outside ===

first_process() {
  local parent child
  parent=$(cat "$state/pid" 2>/dev/null) && grep -qsF "$work" "/proc/$parent/cmdline" && child=$(pgrep -P "$parent") && echo "$child"
}

inside() {
  local process
  process=$(first_process) || die "no cluster runs in $work"
  nsenter --target "$process" --net "$@"
}

with_cluster_dns() {
  unset {http,https,all,no}_proxy {HTTP,HTTPS,ALL,NO}_PROXY
  inside -- unshare --mount bash -c 'mount --bind "$0" /etc/resolv.conf && exec "$@"' "$state/resolv.conf" "$@"
}

image() {
  local parts
  parts=$(mktemp -d -p "$state")
  tar -C "$2" -cf "$parts/layer.tar" .
  printf '{"architecture":"%s","os":"linux","config":{"User":"%s","Env":["PATH=/usr/local/bin:/usr/bin:/bin"],"Cmd":%s},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
    "$(dpkg --print-architecture)" "${IMAGE_USER:-}" "${3:-null}" "$(sha256sum "$parts/layer.tar" | cut -d' ' -f1)" >"$parts/config.json"
  printf '[{"Config":"config.json","RepoTags":["%s"],"Layers":["layer.tar"]}]' "${1//,/\",\"}" >"$parts/manifest.json"
  tar -C "$parts" -c manifest.json config.json layer.tar | inside --mount --pid ctr -n k8s.io images import - >/dev/null
  rm -r "$parts"
}

base_images() {
  local tree=$state/busybox name
  mkdir -p "$tree"/{bin,tmp} && chmod 1777 "$tree/tmp"
  cp "$debian/bin/busybox" "$tree/bin/"
  for name in $("$tree/bin/busybox" --list); do [ "$name" = busybox ] || ln -s busybox "$tree/bin/$name"; done
  image local.test/pause:1 "$tree" '["sleep","2147483647"]'
  image local.test/busybox:1 "$tree" '["sh"]'
}

# Nothing provisions volumes, so they are created in advance. Unlike hostPath, local ones honour fsGroup. Each serves one claim, once.
volumes() {
  echo '{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: kubernetes.io/no-provisioner,
    metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}'
  for number in $(seq 80); do
    mkdir -p "$state/volumes/$number"
    echo "---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: local-$number}, spec: {storageClassName: local, capacity: {storage: 100Gi},
 accessModes: [ReadWriteOnce], local: {path: $state/volumes/$number},
 nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [node1]}]}]}}}}"
  done
}

# One cgroup, below the caller's own in each hierarchy, so that the caller's limits still apply.
make_cgroup() {
  local name path group
  while IFS=: read -r _ name path; do
    [ -n "$name" ] || continue
    group=/sys/fs/cgroup/${name#name=}${path%/}/test-cluster-$$
    mkdir "$group"
    echo "$group" >>"$state/cgroups"
    [ "$name" != cpuset ] || for file in cpus mems; do cat "$group/../cpuset.$file" >"$group/cpuset.$file"; done
  done </proc/self/cgroup
}

up() {
  [ ! -e /sys/fs/cgroup/cgroup.controllers ] || { echo "the test cluster needs cgroup v1"; exit 77; }
  ! first_process >/dev/null || die "a cluster runs in $work already"
  down
  install_tools
  rm -rf "$logs" && mkdir -p "$state" "$logs"
  trap down EXIT
  SECONDS=0
  configure
  make_cgroup
  (
    echo $BASHPID >"$state/pid"
    while read -r group; do echo $BASHPID >"$group/cgroup.procs"; done <"$state/cgroups"
    exec unshare --net --mount --uts --ipc --cgroup --pid --fork --kill-child --mount-proc "$self" "$work" init
  ) </dev/null >"$logs/init.log" 2>&1 &
  wait_for "the namespace" first_process
  wait_for "containerd" inside --mount ctr version
  base_images
  wait_for "the API server" inside kubectl get --raw /readyz
  echo "API server ready after $SECONDS s"
  { echo ---; volumes; } | inside kubectl create -f - >/dev/null
  wait_for "the node" inside kubectl wait --for condition=Ready node/node1 --timeout 5s
  wait_for "the default account" inside kubectl get serviceaccount default
  echo "node ready after $SECONDS s"
  trap - EXIT
}

down() {
  local process group
  if process=$(first_process); then
    kill -KILL "$process"
    wait_for "the cluster to stop" test ! -e "/proc/$process"
  fi
  if [ -f "$state/cgroups" ]; then
    while read -r group; do
      [ ! -d "$group" ] || wait_for "the removal of $group" find "$group" -depth -type d -exec rmdir {} +
    done <"$state/cgroups"
  fi
  rm -rf --one-file-system "$state"
}

case $2 in
up | down | init) "$2" ;;
in) with_cluster_dns "${@:3}" ;;
image) image "${@:3}" ;;
*) die "unknown command $2; expected up, in, image or down" ;;
esac
