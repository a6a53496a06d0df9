//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"cairn/server/status"
	"cairn/test/testkit/tier"
)

// runDocsBlock runs what the manual has under a mark at a server, word for word but for what stands in pairs in
// replace; again for as long as the answer is to wait.
func runDocsBlock(t *testing.T, p *process, mark string, replace ...string) string {
	t.Helper()
	return runDocsBlockWith(t, p, nil, mark, replace...)
}

// runDocsBlockWith is runDocsBlock with more in the environment.
func runDocsBlockWith(t *testing.T, p *process, env []string, mark string, replace ...string) string {
	t.Helper()
	return runDocsCommands(t, p, env, strings.NewReplacer(replace...).Replace(told(t, mark)))
}

// runDocsCommands runs a script at a server, and repeats it while cairn asks to wait for rebuilds.
func runDocsCommands(t *testing.T, p *process, env []string, commands string) string {
	t.Helper()
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), changeMax)
	defer cancel()
	for {
		cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", noService+commands)
		cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(bin)+":"+os.Getenv("PATH"), "CAIRN_DATA_DIR="+p.data, "CAIRN_LISTEN="+p.host, "CAIRN_ADMIN_LISTEN="+p.admin)
		cmd.Env = append(cmd.Env, env...)
		out, err := cmd.CombinedOutput()
		if err == nil {
			return string(out)
		}
		if ctx.Err() != nil || !strings.Contains(string(out), "wait until all rebuilds have finished") {
			t.Fatalf("%s: %v\n%s", commands, err, out)
		}
		time.Sleep(time.Second)
	}
}

// TestDocsResizingCommandsWork does what the manual says of growing, replacing and shrinking: a node joins, one
// of its drives loses its identity and is replaced, the nodes get a new authority, the other drive is taken away, and
// then the node.
func TestDocsResizingCommandsWork(t *testing.T) {
	tier.Release(t)
	f := newFleet(t)
	a := f.add("a", 2)
	f.init(a)
	f.join(f.add("b", 2))
	bucket := newBucket(t, a.endpoint)
	body := noiseBytes(1, 1<<20)
	put(t, a.client(), bucket, "before", body)

	c := f.add("c", 2)
	token := filepath.Join(f.dir, "c1.token")
	runDocsBlock(t, a.process, "grow", "c1.token", token)
	if err := os.WriteFile(filepath.Join(c.data, "credentials.json"), f.keys, 0o600); err != nil {
		t.Fatal(err)
	}
	c.first = append(c.first, "--join-token", "@"+token)
	c.configure(c.drives)
	c.launch()
	c.access, c.secret = a.access, a.secret
	f.enter(c)
	f.until("the node has joined", changeMax, f.unfinished)

	drive := c.drives[0]
	put(t, a.client(), bucket, "since", body)
	c.stop(startTimeout)
	for _, name := range []string{"drive.json", "drive.json.mirror"} {
		if err := os.Remove(filepath.Join(drive, name)); err != nil {
			t.Fatal(err)
		}
	}
	c.launch()
	f.until("the lost drive is noticed", changeMax, func(s *status.Status) string {
		for _, d := range s.Drives {
			if d.Path == drive && strings.Contains(d.Trouble, "cairn drive replace") {
				return ""
			}
		}
		return "no drive has that advice"
	})
	f.until("the other drives have all that they missed", changeMax, func(*status.Status) string { // or this one may be needed
		if plan := f.must("drive", "replace", "c1:"+drive, "--plan"); strings.Contains(plan, "IN THE WAY") {
			return plan
		}
		return ""
	})
	runDocsCommands(t, a.process, nil, replaced(t, documented(t, "failures/drives.md", "sh", "replace b1:/mnt/disk1 --plan"),
		"b1:/mnt/disk1", "c1:"+drive))
	f.until("the drive is replaced", changeMax, f.unfinished)

	authority := func(s *status.Status) (until time.Time) {
		for _, c := range s.Certificates {
			if c.Of == status.CertificateAuthority {
				until = c.NotAfter
			}
		}
		return until
	}
	s, _ := f.look()
	first := authority(&s)
	runDocsBlock(t, a.process, "rotate")
	f.until("the nodes have a new authority", changeMax, func(s *status.Status) string {
		if !authority(s).After(first) {
			return "it is the old one"
		}
		return s.NewAuthority
	})

	runDocsCommands(t, a.process, nil, replaced(t, documented(t, "guides/grow-and-shrink.md", "sh", "drive retire"),
		"b1:/mnt/disk1", "c1:"+c.drives[1]))
	leaveNode, _, _ := strings.Cut(told(t, "leave"), "cairn cluster leave --zone")
	runDocsCommands(t, a.process, nil, replaced(t, leaveNode, "b1", "c1"))
	f.until("the node has left", changeMax, gone(c))
	f.leave(c)
	f.until("all is as meant without it", changeMax, f.unfinished)
	for _, key := range []string{"before", "since"} {
		if got, err := get(t.Context(), a.client(), bucket, key); err != nil || !bytes.Equal(got, body) {
			t.Errorf("%s: %d bytes, %v", key, len(got), err)
		}
	}
	a.wantClean()
}

func copyTree(t *testing.T, from, to string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "cp", "-a", from, to).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}
