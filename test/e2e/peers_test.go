//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/controller"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit"
	"cairn/test/testkit/linear"
	"cairn/test/testkit/linear/s3store"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// preparePeers returns nodes that are configured like the pods of the Helm chart. Their last argument is --peers.
func preparePeers(t *testing.T, n int) (pods []*process) {
	t.Helper()
	root := config.Credentials{AccessKey: "admin", SecretKey: "secret-of-the-pods"}
	t.Setenv("CAIRN_ROOT_ACCESS_KEY", root.AccessKey) // for commands; servers do not inherit them
	t.Setenv("CAIRN_ROOT_SECRET_KEY", root.SecretKey)
	var peers []string
	for i, addr := range freePorts(t, n) {
		p := prepare(t, "--node", fmt.Sprint("cairn-", i), "--cluster-listen", addr, "--console-listen", "off")
		p.access, p.secret = root.AccessKey, root.SecretKey
		p.enter = []string{"env", "CAIRN_ROOT_ACCESS_KEY=" + p.access, "CAIRN_ROOT_SECRET_KEY=" + p.secret}
		pods, peers = append(pods, p), append(peers, p.admin)
	}
	for _, p := range pods {
		p.args = append(p.args, "--peers="+strings.Join(peers, ","))
	}
	return pods
}

// wantOneCluster waits until all pods are ready, and returns the ID of their store.
func wantOneCluster(t *testing.T, pods ...*process) (store string) {
	t.Helper()
	for _, p := range pods {
		p.waitReady(3 * startTimeout)
		id := p.status().StoreID
		if store != "" && id != store {
			t.Fatalf("want one store, got %s and %s", store, id)
		}
		store = id
	}
	return store
}

// waitLogged waits for a text in the log. Like Kubernetes, it restarts a server that has ended.
func (p *process) waitLogged(text string) {
	p.t.Helper()
	if !wait.Poll(3*startTimeout, 200*time.Millisecond, func() bool {
		if log, _ := os.ReadFile(p.log.Name()); bytes.Contains(log, []byte(text)) {
			return true
		}
		select {
		case <-p.done:
			p.launch()
		default:
		}
		return false
	}) {
		p.t.Fatalf("want %q in the log", text)
	}
}

func TestClusterOfPeersIsCreatedOnce(t *testing.T) {
	pods := preparePeers(t, 3)
	checkScale := func(code int, text string, args ...string) {
		t.Helper()
		if got, out, errOut := pods[0].admins(append([]string{"cluster", "check-scale", "cairn"}, args...)...); got != code || !strings.Contains(out+errOut, text) {
			t.Errorf("check-scale %v: want exit code %d and %q, got %d: %s%s", args, code, text, got, out, errOut)
		}
	}
	pods[0].launch()
	pods[1].launch()
	waitReason(t, pods[0], pods[2].admin+" may have a cluster")
	waitReason(t, pods[1], "no cluster yet")
	checkScale(1, "no cluster yet", "2")
	checkScale(0, "not checked", "2", "--if-reachable")
	pods[1].stop(startTimeout)
	pods[1].launch()
	pods[2].launch()
	wantOneCluster(t, pods...)
	wait.Until(t, startTimeout, "all voters to catch up", func() bool {
		code, _, _ := pods[0].admins("cluster", "check-scale", "cairn", "3")
		return code == 0
	})
	checkScale(0, "stops no node", "3")
	checkScale(1, "(cairn-2)", "2", "--if-reachable")

	// All volumes but one are lost. Its node is first down, and then has no majority.
	for _, p := range pods {
		p.kill()
	}
	for _, p := range pods[:2] {
		testkit.Must(t, os.RemoveAll(p.data))
		p.launch()
	}
	waitReason(t, pods[0], pods[2].admin+" may have a cluster")
	pods[2].launch()
	waitReason(t, pods[0], pods[2].admin+" may have a cluster (not ready")
}

func TestClusterOfPeersResumesItsCreation(t *testing.T) {
	p := preparePeers(t, 1)[0]
	pending := func() string {
		id, _ := controller.PendingStore(vfsx.OS(), p.data)
		return id
	}
	created := func() bool {
		_, err := os.Stat(filepath.Join(p.data, "node.json"))
		return err == nil
	}
	wait.Until(t, 3*startTimeout, "a kill during the creation", func() bool {
		testkit.Must(t, os.RemoveAll(p.data))
		p.launch()
		wait.Poll(startTimeout, 100*time.Microsecond, func() bool { return pending() != "" || created() })
		p.kill()
		return pending() != "" && !created()
	})
	want := pending()
	p.launch()
	if got := wantOneCluster(t, p); got != want {
		t.Errorf("want the interrupted store %s, got %s", want, got)
	}
}

func TestClusterOfPeersGrowsFromOneNodeWithTheSameCredentials(t *testing.T) {
	pods := preparePeers(t, 2)
	first, second := pods[0], pods[1]
	first.args[len(first.args)-1] = "--peers=" + first.admin
	first.launch()
	right := second.enter
	second.enter = append(slices.Clone(right), "CAIRN_ROOT_SECRET_KEY=another-secret")
	second.launch()
	second.waitLogged("rejected the root credentials")
	second.kill()
	second.enter = right
	second.launch()
	wantOneCluster(t, pods...)
}

func TestClusterOfPeersReplacesALostVolume(t *testing.T) {
	tier.Release(t)
	pods := preparePeers(t, 4)
	for _, p := range pods {
		p.launch()
	}
	store := wantOneCluster(t, pods...)
	// At first, some placement groups and the metadata are only on the node that has created the cluster.
	var s status.Status
	if !wait.Poll(5*startTimeout, time.Second, func() bool {
		s = pods[0].status()
		return len(s.PGs) > 0 && !slices.ContainsFunc(s.PGs, func(g status.PGs) bool { return strings.HasSuffix(g.Scheme, "+0") }) &&
			!slices.ContainsFunc(s.Groups, func(g status.Group) bool { return g.Voters < 3 })
	}) {
		t.Fatalf("want a store that survives the loss of a node: %+v %+v", s.PGs, s.Groups)
	}
	content := bytes.Repeat([]byte("kept"), 100_000)
	photos := s3store.Of(pods[0].client(), "photos")
	testkit.Must(t, photos.CreateBucket(t.Context()))
	testkit.Must(t, photos.Put(t.Context(), "cat", content, linear.Condition{}))
	pods[0].waitWhole(3 * startTimeout)

	pods[0].kill()
	testkit.Must(t, os.RemoveAll(pods[0].data))
	pods[0].launch()
	pods[0].waitLogged("node cairn-0 exists and is down")
	pods[0].waitReady(successorWait + 3*startTimeout)
	if got := wantOneCluster(t, pods...); got != store {
		t.Errorf("want the store %s, got %s", store, got)
	}
	if got, err := photos.Get(t.Context(), "cat"); err != nil || !bytes.Equal(got, content) {
		t.Errorf("want the object from the replaced node, got %d bytes: %v", len(got), err)
	}
}
