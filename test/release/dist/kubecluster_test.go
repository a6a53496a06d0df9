//go:build dist && long

package dist

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"cairn/test/testkit/wait"
)

// kubeNet is the beginning of all addresses in the cluster: see testdata/kubernetes.sh.
const kubeNet = "10.214"

// kubePrograms returns the directory with the programs of Kubernetes.
func kubePrograms(t *testing.T) string {
	t.Helper()
	programs := []string{"kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet", "kube-proxy", "kubectl", "etcd", "coredns", "helm"}
	dir := os.Getenv("KUBERNETES")
	for _, name := range programs {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil || !filepath.IsAbs(dir) {
			t.Fatalf("%s not found: set KUBERNETES to the absolute path of a directory with %s", name, strings.Join(programs, ", "))
		}
	}
	return dir
}

// kubeCluster is a real Kubernetes in containers on an internal network: a control plane and three machines.
type kubeCluster struct {
	*machine // the control plane, where the operator works
	workers  []*machine
}

// startKubernetes starts a cluster whose machines have the images from some archives, but no zones.
func startKubernetes(t *testing.T, programs string, archives ...string) *kubeCluster {
	image := debianWith(t, "bookworm-kubernetes", "containerd,runc,containernetworking-plugins,iptables,iproute2,catatonit,openssl,curl")
	id := fmt.Sprintf("cairn-kubernetes-%d", os.Getpid())
	later := func(args ...string) {
		t.Cleanup(func() {
			if _, err := command(context.Background(), "", nil, args...); err != nil {
				t.Error(err)
			}
		})
	}
	run(t, "docker", "network", "create", "--internal", "--subnet", kubeNet+".0.0/16", id)
	later("docker", "network", "rm", id)
	for _, volume := range []string{id, id + "-disks"} {
		run(t, "docker", "volume", "create", volume)
		later("docker", "volume", "rm", volume)
	}
	script, err := filepath.Abs(filepath.Join("testdata", "kubernetes.sh"))
	if err != nil {
		t.Fatal(err)
	}
	pause := id + "-pause:1" // the process that holds the namespaces of a pod
	container := func(n int, name string, more ...string) *machine {
		args := append([]string{"docker", "run", "-d", "--init", "--hostname", name, "--network", id, "--ip", fmt.Sprintf("%s.0.1%d", kubeNet, n),
			"--env", "NET=" + kubeNet, "--env", "PAUSE=" + pause, "--env", "KUBECONFIG=/cluster/kubeconfig", "--tmpfs", "/run:exec",
			"--volume", id + ":/cluster", "--volume", id + "-disks:" + kubeDisks, "--volume", programs + ":/usr/local/bin:ro", "--volume", script + ":/kubernetes.sh:ro"}, more...)
		m := &machine{t: t, id: run(t, append(args, image, "sleep", "90m")...)} // it ends even if the test is killed
		later("docker", "rm", "-f", "-v", m.id)
		return m
	}

	k := &kubeCluster{machine: container(0, "control", "--cap-add", "NET_ADMIN")}
	k.sh("/kubernetes.sh control")
	run(t, "bash", "-o", "pipefail", "-c", `docker exec "$1" tar -C /usr/bin -c catatonit | docker import --change 'ENTRYPOINT ["/catatonit", "-P"]' - "$2"`, "-", k.id, pause)
	later("docker", "image", "rm", pause)
	saved := filepath.Join(t.TempDir(), "pause.tar")
	run(t, "docker", "save", "-o", saved, pause)
	for _, archive := range append(archives, saved) {
		run(t, "docker", "cp", archive, k.id+":/cluster/")
	}
	for n := 1; n <= 3; n++ {
		m := container(n, fmt.Sprintf("machine-%d", n), "--cgroupns", "private", "--cap-add", "SYS_ADMIN", "--cap-add", "NET_ADMIN", "--cap-add", "SYS_PTRACE",
			"--security-opt", "seccomp=unconfined", "--security-opt", "apparmor=unconfined", "--security-opt", "systempaths=unconfined",
			"--volume", "/var/lib/containerd", "--volume", "/var/lib/kubelet")
		m.sh(fmt.Sprintf("/kubernetes.sh machine %d", n))
		k.workers = append(k.workers, m)
	}
	k.addVolumes()
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := command(context.Background(), "", nil, "docker", "exec", k.id, "bash", "-c", `kubectl get nodes,pods,pvc -A -o wide
kubectl -n cairn get events | tail -n 30
kubectl -n cairn logs -l app.kubernetes.io/name=cairn --all-containers --prefix --ignore-errors --tail 30`)
			t.Log(out)
		}
	})
	return k
}

// kubeDisks has a directory for each volume. Kubernetes deletes hostPath volumes only below /tmp.
const kubeDisks = "/tmp/disks"

// addVolumes gives each machine volumes of the default class. Those of the first machine are open to all users, and
// Kubernetes deletes them with their claims. The others belong to root, as new disks do, and are retained.
func (k *kubeCluster) addVolumes() {
	k.t.Helper()
	text := `apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: disks, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
`
	var script string
	for n := 1; n <= len(k.workers); n++ {
		kind, policy, mode := "local", "Retain", "755"
		if n == 1 {
			kind, policy, mode = "hostPath", "Delete", "777"
		}
		for i := range 16 {
			name := fmt.Sprintf("disk-%d-%d", n, i)
			script += fmt.Sprintf("mkdir -m %s %s/%s; mkdir -m 700 %[2]s/%[3]s/lost+found\n", mode, kubeDisks, name)
			text += fmt.Sprintf(`---
apiVersion: v1
kind: PersistentVolume
metadata: {name: %s}
spec:
  storageClassName: disks
  capacity: {storage: 100Gi}
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: %s
  %s: {path: %s/%[1]s}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [machine-%[5]d]}]}]}}
`, name, policy, kind, kubeDisks, n)
		}
	}
	k.sh(script + "kubectl create -f - <<'END'\n" + text + "END")
}

// kubePatience limits each step. The upgrade is the longest one.
const kubePatience = 20 * time.Minute

// try runs a script in the directory that has the manifests.
func (k *kubeCluster) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(k.t.Context(), kubePatience)
	defer cancel()
	return command(ctx, "", nil, "docker", "exec", "--workdir", "/srv", k.id, "bash", "-euo", "pipefail", "-c", script)
}

// do runs a script that must succeed.
func (k *kubeCluster) do(script string) string {
	k.t.Helper()
	out, err := k.try(script)
	if err != nil {
		k.t.Fatal(err)
	}
	return out
}

// until repeats a script until it succeeds.
func (k *kubeCluster) until(script string) {
	k.t.Helper()
	var err error
	if !wait.Poll(kubePatience, 2*time.Second, func() bool { _, err = k.try(script); return err == nil }) {
		k.t.Fatalf("want success within %v: %v", kubePatience, err)
	}
}

// dialer returns a function that connects from the first machine, where kube-proxy translates the addresses of
// Services. It accepts only numeric addresses.
func (k *kubeCluster) dialer() func(context.Context, string, string) (net.Conn, error) {
	k.t.Helper()
	namespace, err := os.Open("/proc/" + run(k.t, "docker", "inspect", "--format", "{{.State.Pid}}", k.workers[0].id) + "/ns/net")
	if err != nil {
		k.t.Fatal(err)
	}
	k.t.Cleanup(func() { namespace.Close() })
	return func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
			if err = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err == nil {
				conn, err = (&net.Dialer{Timeout: 10 * time.Second}).DialContext(ctx, network, address)
			}
		}()
		<-done
		return conn, err
	}
}
