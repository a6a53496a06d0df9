#!/bin/bash
# Starts the parts of a Kubernetes cluster for TestDocsKubernetesCommandsWork.
# It runs in the test's containers, never on a host.
#
#   kubernetes.sh control      the control plane and DNS, at NET.0.10
#   kubernetes.sh machine N    a machine for pods, at NET.0.1N; its pods have the addresses NET.N.0/24
#
# Services have NET.200.0/24. Docker's internal network is NET.0.0/16, and drops packets with other addresses. The
# volume /cluster is shared by all containers.
set -euo pipefail
: "${NET:?this script is for the containers of the test}"
control=$NET.0.10
cert=/cluster/cert.pem key=/cluster/key.pem

start() { setsid -f "$@" </dev/null >"/var/log/$1.log" 2>&1; }

# await repeats a command for three minutes.
await() {
  local end=$((SECONDS + 180))
  until "$@" >/tmp/await.log 2>&1; do
    if [ $SECONDS -gt $end ]; then tail -n 20 /tmp/await.log /var/log/{etcd,kube,containerd}*.log; exit 1; fi
    sleep 1
  done
}

control() {
  # One certificate is the authority, every server and the administrator.
  openssl req -x509 -newkey rsa:2048 -nodes -days 1 -keyout $key -out $cert -subj /O=system:masters/CN=admin \
    -addext "subjectAltName=IP:$control,IP:$NET.200.1" 2>/dev/null
  kubectl config set-cluster test --server "https://$control:6443" --certificate-authority $cert
  kubectl config set-credentials admin --client-certificate $cert --client-key $key
  kubectl config set-context test --cluster test --user admin
  kubectl config use-context test

  start etcd --data-dir /run/etcd --unsafe-no-fsync
  start kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$control" \
    --tls-cert-file $cert --tls-private-key-file $key --client-ca-file $cert --authorization-mode RBAC \
    --kubelet-client-certificate $cert --kubelet-client-key $key --kubelet-preferred-address-types InternalIP \
    --service-cluster-ip-range "$NET.200.0/24" --service-account-key-file $cert --service-account-signing-key-file $key \
    --service-account-issuer "https://$control:6443" --service-account-jwks-uri "https://$control:6443/openid/v1/jwks"
  await kubectl get --raw /readyz
  start kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 --root-ca-file $cert
  start kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0

  # As in many clusters, the name of a replaced pod has its old address for up to 30 seconds.
  cat >/cluster/Corefile <<END
cluster.local:53 {
  errors
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG
    ttl 30
  }
  cache 30
}
END
  start coredns -conf /cluster/Corefile
  await kubectl get serviceaccount default
}

machine() {
  local n=$1 dir setting pid image
  mount --make-rshared /
  # The pods get cgroups below that of this container.
  for dir in $(findmnt -nl -t cgroup,cgroup2 -o TARGET); do mount -o remount,bind,rw "$dir"; done
  ln -s /dev/null /dev/kmsg # the kubelet does not start without the kernel's log
  # The kubelet insists on these values, which belong to the whole host. Files in this container stand in for them.
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    echo "${setting#*=}" >"/run/${setting##*/}"
    mount --bind "/run/${setting##*/}" "/proc/sys/${setting%=*}"
  done
  # With cgroup v2, a group that has processes cannot pass its controllers on to the pods.
  if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    mkdir /sys/fs/cgroup/init
    for pid in $(cat /sys/fs/cgroup/cgroup.procs); do echo "$pid" >/sys/fs/cgroup/init/cgroup.procs || true; done
    sed -E 's/\w+/+&/g' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control
  fi

  mkdir -p /etc/cni/net.d /etc/containerd
  cat >/etc/cni/net.d/pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [
  {"type": "ptp", "ipam": {"type": "host-local", "subnet": "$NET.$n.0/24", "routes": [{"dst": "$NET.0.0/16"}]}}
]}
END
  cat >/etc/containerd/config.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "$PAUSE"
  restrict_oom_score_adj = true
  disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".cni]
  bin_dir = "/usr/lib/cni"
END
  start containerd
  await ctr version
  for image in /cluster/*.tar; do ctr -n k8s.io images import "$image"; done

  # The host's disk may be fuller than the kubelet's defaults allow.
  cat >/run/kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {x509: {clientCAFile: $cert}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$control]
clusterDomain: cluster.local
resolvConf: ""
protectKernelDefaults: true
failSwapOn: false
failCgroupV1: false
oomScoreAdj: 0
evictionHard: {nodefs.available: 0%}
imageGCHighThresholdPercent: 100
END
  start kubelet --config /run/kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "$NET.0.1$n"
  # Zero leaves the host's limits of connection tracking as they are.
  start kube-proxy --kubeconfig "$KUBECONFIG" --oom-score-adj 0 --conntrack-max-per-core 0 \
    --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
  await kubectl wait --for condition=Ready "node/$HOSTNAME"
}

# The control plane needs these routes for the responses of DNS.
for n in 1 2 3; do
  if [ "$n" != "${2:-}" ]; then ip route add "$NET.$n.0/24" via "$NET.0.1$n"; fi
done
"$@"
