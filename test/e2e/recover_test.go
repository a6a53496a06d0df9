//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server/status"
	"cairn/test/testkit/tier"
)

// recover runs cairn recover at a server and wants it to succeed.
func (p *process) recover(extra ...string) (plan status.RecoverPlan) {
	p.t.Helper()
	code, out, errOut := p.cairn("recover", append(extra, "--json")...)
	if code != 0 {
		p.t.Fatalf("cairn recover %v: exit %d: %s", extra, code, errOut)
	}
	if err := json.Unmarshal([]byte(out), &plan); err != nil {
		p.t.Fatal(err)
	}
	return plan
}

// refused wants cairn recover to refuse with words.
func (p *process) refused(words string, extra ...string) {
	p.t.Helper()
	if code, out, errOut := p.cairn("recover", extra...); code == 0 || !strings.Contains(errOut, words) {
		p.t.Errorf("cairn recover %v: exit %d, %q, %q; it should say %q", extra, code, out, errOut, words)
	}
}

// doomed finds three nodes, one zone and one more, without which no group of the metadata has a majority. The first
// node is none of them.
func (c *nodes) doomed() (gone []int) {
	c.t.Helper()
	groups := c.all[0].status().Groups
	for zone := 1; zone < len(c.all)/c.perZone; zone++ {
		for other := 1; other < len(c.all); other++ {
			set := []int{zone * c.perZone, zone*c.perZone + 1, other}
			if other/c.perZone == zone {
				continue
			}
			fatal := !slices.ContainsFunc(groups, func(g status.Group) bool {
				left := 0
				for _, r := range g.Replicas {
					if i := slices.Index(c.names, r.Node); r.Voter && !slices.Contains(set, i) {
						left++
					}
				}
				return left > g.Voters/2
			})
			if fatal {
				return set
			}
		}
	}
	c.t.Fatalf("there are no such three nodes: %+v", groups)
	return nil
}

// keys are all keys of a bucket.
func keys(t *testing.T, e endpoint, bucket string) (all []string) {
	t.Helper()
	out, err := e.client().ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: &bucket})
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range out.Contents {
		all = append(all, *o.Key)
	}
	return all
}

// TestRecover: half of the nodes are lost, and with them the majority of the metadata. The others go on with what is
// left. Then those that were thought lost come back, all at once, a majority of before: they serve what was written
// since, and nothing else.
func TestRecover(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	c := startNodes(t, 3, 2)
	want := map[string][]byte{}
	for i, size := range []int64{100, 3000, 200_000, 3 << 20} {
		key := fmt.Sprintf("key-%d", i)
		want[key] = noiseBytes(uint64(i), size)
		put(t, c.all[0].client(), c.bucket, key, want[key])
	}
	check := func(p *process) {
		t.Helper()
		for key, data := range want {
			if got, err := get(t.Context(), p.client(), c.bucket, key); err != nil || !bytes.Equal(got, data) {
				t.Errorf("%s at %s: %d bytes, %v", key, p.host, len(got), err)
			}
		}
		if all := keys(t, p.endpoint, c.bucket); len(all) != len(want) {
			t.Errorf("%s lists %q", p.host, all)
		}
	}
	for _, flags := range [][]string{nil, {"--lost", "b1"}} {
		if code, out, _ := c.all[0].cairn("recover", flags...); code != 0 || !strings.Contains(out, "nothing to recover") {
			t.Errorf("with all nodes, %v: exit %d: %s", flags, code, out)
		}
	}

	gone := c.doomed()
	var names []string
	for _, i := range gone {
		c.all[i].kill()
		names = append(names, c.names[i])
	}
	slices.Sort(names)
	var left []*process
	for i, p := range c.all {
		if !slices.Contains(gone, i) {
			left = append(left, p)
		}
	}
	var plan status.RecoverPlan
	for end := time.Now().Add(clusterMax); len(plan.Groups) < 2 && time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		plan = left[1].recover()
	}
	if len(plan.Groups) != 2 || !slices.Equal(plan.Lost, names) {
		t.Fatalf("without %v: %+v", names, plan)
	}
	_, text, _ := left[1].cairn("recover")
	t.Logf("the plan:\n%s", text)
	left[1].refused("is not named as lost", "--lost", names[0])
	left[1].refused("responds, so it is not lost", "--lost", strings.Join(append(names, c.names[0]), ","))

	lost := strings.Join(names, ",")
	for range 2 { // the second time changes nothing
		runDocsBlock(t, left[1], "recover", "a1,b1", lost)
	}
	for _, p := range left {
		p.waitReady(clusterMax)
		check(p)
	}
	want["after"] = []byte("written afterwards")
	put(t, left[0].client(), c.bucket, "after", want["after"])

	for _, i := range gone { // they come back after all
		c.all[i].launch()
	}
	for _, i := range gone {
		c.all[i].waitReady(clusterMax)
		check(c.all[i])
	}
	c.settle(clusterMax)
	c.wantClean()
	for _, p := range c.all {
		check(p)
	}
}

// TestRecoverOneProcess: two of three drives of a store of one process are lost, and with them the majority of its
// metadata.
func TestRecoverOneProcess(t *testing.T) {
	t.Parallel()
	p := start(t, "--zones", "3")
	bucket := newBucket(t, p.endpoint)
	data := noiseBytes(1, 300_000)
	put(t, p.client(), bucket, "large", data)
	put(t, p.client(), bucket, "small", data[:100])
	if code, out, _ := p.cairn("recover", "--lost", "x"); code != 0 || !strings.Contains(out, "nothing to recover") {
		t.Errorf("with all drives: exit %d: %s", code, out)
	}
	drives := p.status().Drives
	p.stop(startTimeout)
	if len(drives) != 3 {
		t.Fatalf("%d drives", len(drives))
	}
	for _, d := range drives[1:] {
		if err := os.RemoveAll(d.Path); err != nil {
			t.Fatal(err)
		}
	}
	plan := p.recover()
	if len(plan.Groups) != 2 || len(plan.Lost) != 2 || plan.Lost[0] != drives[1].Path {
		t.Fatalf("%+v", plan)
	}
	p.refused("is not named as lost", "--lost", plan.Lost[0])
	for range 2 {
		p.recover("--lost", strings.Join(plan.Lost, ","))
	}
	for _, path := range plan.Lost { // empty folders, where new drives are made
		if err := os.MkdirAll(path, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	p.start()
	for key, n := range map[string]int{"large": len(data), "small": 100} {
		if got, err := get(t.Context(), p.client(), bucket, key); err != nil || !bytes.Equal(got, data[:n]) {
			t.Errorf("%s: %d bytes, %v", key, len(got), err)
		}
	}
	p.waitWhole(clusterMax)
	p.wantClean()
}
