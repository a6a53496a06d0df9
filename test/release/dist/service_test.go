//go:build dist

package dist

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"cairn/server/status/conditions"
	"cairn/test/testkit"
	"cairn/test/testkit/linear"
)

// documented returns the block of a page of the manual that has a mark in front of it.
func documented(t *testing.T, page, mark string) string {
	t.Helper()
	m := regexp.MustCompile("(?s)<!-- " + mark + " -->\n```[a-z]+\n(.*?)```").FindStringSubmatch(read(t, testkit.RepoPath("docs", page)))
	if m == nil {
		t.Fatalf("docs/%s has nothing marked %q", page, mark)
	}
	return m[1]
}

// operator prepares a shell for the commands of the manual: it is root already, and answers questions with yes.
const operator = `sudo() { if [ "$1" = apt ]; then "$@" <<<y; else "$@"; fi; }
export CAIRN_YES=true
cd /srv
`

// runDocsBlock runs what a page has under a mark, word for word but for what stands in pairs in replace.
func (m *machine) runDocsBlock(page, mark string, replace ...string) string {
	m.t.Helper()
	return m.sh(operator + strings.NewReplacer(replace...).Replace(documented(m.t, page, mark)))
}

// configure writes what a page has under a mark into the service's configuration file.
func (m *machine) configure(page, mark string, replace ...string) {
	m.t.Helper()
	file := filepath.Join(m.t.TempDir(), "cairn.yaml")
	if err := os.WriteFile(file, []byte(strings.NewReplacer(replace...).Replace(documented(m.t, page, mark))), 0o644); err != nil {
		m.t.Fatal(err)
	}
	run(m.t, "docker", "cp", file, m.id+":/srv/cairn.yaml")
	m.sh("cat /srv/cairn.yaml >/etc/cairn/cairn.yaml")
}

func (m *machine) address() string {
	m.t.Helper()
	return run(m.t, "docker", "inspect", "--format", "{{.NetworkSettings.IPAddress}}", m.id)
}

// service is what systemd does when cairn ends.
func service(t *testing.T, image, dir string) {
	m := boot(t, image)
	m.install(dir)
	// SIGQUIT ends a Go program as a panic does. systemd would give up after five starts in ten seconds.
	for range 7 {
		m.sh(`pid=$(systemctl show -P MainPID cairn)
kill -QUIT "$pid"
for i in $(seq 300); do
	now=$(systemctl show -P MainPID cairn)
	if [ "$now" != 0 ] && [ "$now" != "$pid" ]; then exit; fi
	sleep 0.1
done
systemctl status cairn
exit 1`)
	}
	m.sh("cairn try --timeout 30s")

	// The start must fail even if the health check reads the wrong configuration before the server does.
	m.sh(`mkdir /etc/systemd/system/cairn.service.d
cat >/etc/systemd/system/cairn.service.d/slow.conf <<END
[Service]
ExecStart=
ExecStart=/bin/sh -c 'sleep 1; exec $(systemctl cat cairn | sed -n 's/^ExecStart=//p')'
END
systemctl daemon-reload`)
	begin := time.Now()
	m.sh(`echo 'nonsense: 1' >>/etc/cairn/cairn.yaml; ! systemctl restart cairn`)
	if took := time.Since(begin); took > 8*time.Second {
		t.Errorf("a start that fails takes %s", took)
	}
	time.Sleep(4 * time.Second) // longer than the service waits before a restart
	if out := m.sh("systemctl show -P ActiveState cairn; journalctl -u cairn -n 20"); !strings.HasPrefix(out, "failed") || !strings.Contains(out, "nonsense is not a key") {
		t.Errorf("after a wrong configuration:\n%s", out)
	}
	// Now no node responds. The Prometheus alert recommends one command that starts it, and one that shows the reason.
	advice := regexp.MustCompile(`'([^']+)'`).FindAllStringSubmatch(conditions.ByName()["down"].Do, -1)
	if len(advice) != 2 {
		t.Fatalf("the alert recommends %q", advice)
	}
	if out := m.sh(advice[1][1]); !strings.Contains(out, "nonsense is not a key") {
		t.Errorf("%s does not show the reason:\n%s", advice[1][1], out)
	}
	m.sh("sed -i /nonsense/d /etc/cairn/cairn.yaml; " + advice[0][1] + "; cairn try")
}

// manual runs the commands for keys, backups and salvaging as root, with the paths and owners of the package.
func manual(t *testing.T, image, dir string) {
	m := boot(t, image)
	m.install(dir)
	m.sh("sed -i 's/^#listen:/listen:/' /etc/cairn/cairn.yaml; cairn try")
	m.runDocsBlock("guides/encryption-keys.md", "seal key")
	m.sh("echo 'seal-key-file: /etc/cairn/seal.key' >>/etc/cairn/cairn.yaml; systemctl restart cairn; cairn keys rotate seal; cairn try")

	store := m.store("photos")
	if err := store.CreateBucket(t.Context()); err != nil {
		t.Fatal(err)
	}
	body := bytes.Repeat([]byte("kept\n"), 100_000)
	put := func(key string) {
		t.Helper()
		if err := store.Put(t.Context(), key, body, linear.Condition{}); err != nil {
			t.Fatal(err)
		}
	}
	for _, week := range []string{"first", "second"} {
		put(week)
		m.runDocsBlock("guides/partial-backups.md", "crontab", "0 3 * * * ", "", `$(date +\%A)`, "monday")
	}
	put("written/later")

	m.sh("systemctl stop cairn; rm -r /var/lib/cairn/zone-*/drive-*/{raftlog,state}")
	m.runDocsBlock("failures/recovery.md", "restore")
	m.sh("cairn health --timeout 30s")
	for _, key := range []string{"first", "second"} {
		if got, err := store.Get(t.Context(), key); err != nil || !bytes.Equal(got, body) {
			t.Errorf("%s after the restore: %d bytes, %v", key, len(got), err)
		}
	}
	// The last command works when the drives have been searched.
	m.runDocsBlock("failures/lost-data.md", "salvage", "cairn salvage release",
		"for i in $(seq 120); do if cairn salvage release; then exit; fi; sleep 1; done; exit 1")
	if sum := fmt.Sprintf("%x", sha256.Sum256(body)); !strings.Contains(m.sh("find /tmp/found -type f -exec sha256sum {} +"), sum) {
		t.Errorf("the object that was written after the backup was not salvaged:\n%s", m.sh("ls -lR /tmp/found"))
	}
}

// nodes makes a cluster of two machines on which the package was installed and tried, with the commands and files of
// docs/start/cluster.md.
func nodes(t *testing.T, image, dir string) {
	const page = "start/cluster.md"
	a, b := boot(t, image), boot(t, image)
	addresses := []string{"10.0.1.1", a.address(), "10.0.2.1", b.address()}
	for _, m := range []*machine{a, b} {
		m.install(dir)
		m.sh("cairn try")
	}
	const disks = "drives:\n  - {path: /mnt/disk1/cairn}\n  - {path: /mnt/disk2/cairn}\n" // a and c have none
	a.configure(page, "first file", append(addresses, disks, "")...)
	a.runDocsBlock(page, "first node")
	a.runDocsBlock(page, "token")
	token := filepath.Join(t.TempDir(), "b1.token")
	run(t, "docker", "cp", a.id+":/srv/b1.token", token)
	run(t, "docker", "cp", token, b.id+":/srv/b1.token")
	b.sh("mkdir -p /mnt/disk1 /mnt/disk2")
	b.runDocsBlock(page, "next node")
	b.configure(page, "next file", append(addresses, "node: b1", "node: b1\nzone: b")...) // a later example removes that zone
	if out := b.runDocsBlock(page, "join"); !strings.Contains(out, "2 of 2 up") {
		t.Errorf("after the second node has joined:\n%s", out)
	}
	if first, second := a.sh("cat /var/lib/cairn/credentials.json"), b.sh("cat /var/lib/cairn/credentials.json"); first != second {
		t.Error("the nodes have different root credentials")
	}
	for _, m := range []*machine{a, b} {
		m.sh("cairn try --timeout 30s; systemctl restart cairn; cairn try --timeout 30s")
	}
	// A node without disks of its own uses the directory in which its unused store was.
	c := boot(t, image)
	c.install(dir)
	joining := "node: a2\nzone: a\njoin-token: " + a.sh("cairn cluster token")
	c.configure(page, "first file", disks, "", "10.0.1.1", c.address(), "node: a1", joining)
	c.sh(`systemctl restart cairn
for i in $(seq 50); do
	if cairn status | grep -q 'drives *4 of 4 up'; then exit; fi
	sleep 0.2
done
cairn status --all
exit 1`)

	// On both nodes the command needs a name, whatever zone their files have.
	for _, m := range []*machine{a, b} {
		m.sh("not cairn cluster leave --yes; cairn cluster leave b1 --plan")
	}
	// With a name, it asks at a terminal. In a script, commands that are not yet released need --yes.
	if out := a.sh("echo n | script -qec 'cairn cluster leave b1' /dev/null || true"); !strings.Contains(out, "Continue? [y/N]") || !strings.Contains(out, "nothing was changed") {
		t.Errorf("at a terminal, answered with no:\n%s", out)
	}
	if out := a.sh("not cairn site remove east"); !strings.Contains(out, "add --yes") {
		t.Errorf("in a script:\n%s", out)
	}
	if out := a.sh("cairn status --all"); strings.Contains(out, "removing node") {
		t.Errorf("a node leaves without a name or a confirmation:\n%s", out)
	}
	if out := a.runDocsBlock("guides/grow-and-shrink.md", "leave"); !strings.Contains(out, "removing node") {
		t.Errorf("a node that was told to leave stays:\n%s", out)
	}
	b.runDocsBlock("guides/other-installations.md", "remove")
	b.sh("not command -v cairn; not test -e /var/lib/cairn")
}
