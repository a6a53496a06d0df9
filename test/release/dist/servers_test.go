//go:build dist && long

package dist

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"cairn/test/testkit"
	"cairn/test/testkit/ports"
)

// TestDocsServerCommandsWork runs the manual's commands that start a server without the package, with their own paths
// and ports. Each machine has the binary from the release's archive, and no route to other networks.
func TestDocsServerCommandsWork(t *testing.T) {
	release, _, next := releases(t)
	image, network := debianRoot(t), fmt.Sprintf("cairn-told-%d", os.Getpid())
	run(t, "docker", "network", "create", "--internal", network)
	t.Cleanup(func() { _, _ = command(context.Background(), "", nil, "docker", "network", "rm", network) })
	unpacked := func(t *testing.T, host string) *machine {
		m := boot(t, image, "--network", network, "--hostname", host, "--network-alias", host)
		run(t, "docker", "cp", filepath.Join(release, "cairn-0.1.0-linux-amd64.tar.gz"), m.id+":/srv/")
		m.sh("mkdir /mnt/disk1 /mnt/disk2")
		m.runDocsBlock("guides/other-installations.md", "archive", "VERSION", "0.1.0", "./cairn server ", untilReady("./cairn",
			"./cairn server")+stopServer+" ")
		m.sh("cairn version; test -e /usr/local/share/man/man1/cairn.1 || test -e /usr/local/share/man/man1/cairn.1.gz")
		return m
	}
	var joining []string
	t.Run("alone", func(t *testing.T) {
		m := unpacked(t, "alone")
		for _, page := range testkit.ManualPages(t) {
			for _, line := range serverCommands(testkit.ReadPage(t, page)) {
				if strings.Contains(line, " --node ") || strings.Contains(line, " cluster token ") {
					joining = append(joining, line)
					continue
				}
				t.Log(line)
				m.sh("cd $(mktemp -d)\n" + applyExample(t) + untilReady("cairn", line) + stopServer)
			}
		}
		m.sh("cd $(mktemp -d)\n" + untilReady("cairn", strings.Replace(inline(t, "internals/testing.md", "cairn dev --simulate"), "FILE",
			"rules.json", 1)) + stopServer)
	})
	if len(joining) == 0 || len(joining)%3 != 0 {
		t.Fatalf("each cluster needs a first node, a token and a second node: %q", joining)
	}
	for i := 0; i < len(joining); i += 3 {
		t.Run("cluster", func(t *testing.T) { twoNodes(t, unpacked(t, "first"), unpacked(t, "second"), joining[i:i+3]) })
	}
	t.Run("grow", func(t *testing.T) {
		const page = "guides/grow-and-shrink.md"
		first := "cairn server --node a1 --zone a --drive path=/mnt/disk1"
		c := unpacked(t, "c1")
		twoNodes(t, unpacked(t, "a1"), c, []string{first, documented(t, page, "grow"), inline(t, page,
			"cairn server --node")})
	})
	t.Run("image", func(t *testing.T) { runDocsImageCommands(t, release) })
	t.Run("sentences", func(t *testing.T) { sentences(t, unpacked(t, "own"), release, next) })
	t.Run("dnf", func(t *testing.T) { dnf(t, network, release) })
}

// applyExample returns a script that saves the file with which apply.md begins, and sets its variable.
func applyExample(t *testing.T) string {
	t.Helper()
	m := regexp.MustCompile("(?s)```yaml\n(.*?)```\\s*```sh\n(export .*?\n)").FindStringSubmatch(read(t,
		testkit.RepoPath("docs/guides/apply.md")))
	if m == nil {
		t.Fatal("want docs/guides/apply.md to show a file, and then the export of its variable")
	}
	return "cat >store.yaml <<'END'\n" + m[1] + "END\n" + m[2]
}

// dnf installs the package of the Fedora family with Debian's dnf. The database of rpm knows nothing of Debian's
// packages, so an empty package declares the shell and useradd.
func dnf(t *testing.T, network, release string) {
	m := boot(t, debianWith(t, "bookworm-dnf", "systemd-sysv,dnf,rpm"), "--network", network)
	run(t, "docker", "cp", release+"/.", m.id+":/srv/")
	m.sh(`cd $(mktemp -d)
printf '%s\n' 'Name: base' 'Version: 1' 'Release: 1' 'Summary: base' 'License: none' 'Provides: /bin/sh shadow-utils system-release' %description %files >base.spec
rpmbuild -bb --define "_rpmdir $PWD" base.spec
dnf install -y --releasever 1 ./*/base-*.rpm`)
	install := strings.Replace(inline(t, "start/install.md", "sudo dnf"), "VERSION", "0.1.0", 1)
	if out := m.sh(
		operator + install + " <<<y\n" + inline(t, "start/install.md", "sudo systemctl enable") + "\ncairn try --timeout 1m",
	); !strings.Contains(out, "works") {
		t.Errorf("want cairn try to say that the store works:\n%s", out)
	}
}

// inline returns the command with a certain beginning from the sentences of a page. The page must have only one.
func inline(t *testing.T, page, beginning string) string {
	t.Helper()
	found := regexp.MustCompile("`("+regexp.QuoteMeta(beginning)+"[^`]*)`").FindAllStringSubmatch(read(t, testkit.RepoPath("docs", page)), -1)
	if len(found) != 1 {
		t.Fatalf("docs/%s has %d commands that begin with %q", page, len(found), beginning)
	}
	return found[0][1]
}

// sentences runs the commands for a service that the manual has outside its blocks: a service from the archive, its
// replacement by the package, and a rollback. The machine has the unpacked archive of the first release.
func sentences(t *testing.T, m *machine, first, next string) {
	const install, others = "start/install.md", "guides/other-installations.md"
	told := func(page, beginning string, replace ...string) string {
		t.Helper()
		return m.sh(operator + strings.NewReplacer(replace...).Replace(inline(t, page, beginning)))
	}
	run(t, "docker", "cp", filepath.Join(first, "SHA256SUMS"), m.id+":/srv/")
	if out := told(install, "sha256sum"); !strings.Contains(out, ".tar.gz: OK") {
		t.Errorf("want sha256sum to accept the archive:\n%s", out)
	}

	m.sh(operator + "cd cairn-0.1.0-linux-amd64\n" + documented(t, "guides/other-installations.md", "archive service"))
	m.runDocsBlock("start/drives.md", "drive directories")
	m.sh("cairn try --timeout 1m; runuser -u cairn -- test -w /mnt/disk1/cairn")
	credentials := m.sh("cairn credentials")

	run(t, "docker", "cp", filepath.Join(next, "cairn_"+nextVersion+"_amd64.deb"), m.id+":/srv/")
	run(t, "docker", "cp", filepath.Join(first, "cairn_0.1.0_amd64.deb"), m.id+":/srv/")
	m.sh("systemctl disable --now cairn; rm -r /usr/local/bin/cairn /etc/cairn /etc/systemd/system/cairn.service; chown -R root: /var/lib/cairn")
	told(others, "sudo chown", "DIR", "/var/lib/cairn")
	told(install, "sudo apt install ./", "VERSION", nextVersion)
	told("start/upgrade.md", "sudo apt install --allow-downgrades", "OLD", "0.1.0")
	told(install, "sudo systemctl restart")
	if out := m.sh(
		"cairn version; cairn try --timeout 1m",
	); !strings.HasPrefix(out, "cairn v0.1.0 ") ||
		m.sh("cairn credentials") != credentials {
		t.Errorf("after the rollback, want the same store with v0.1.0:\n%s", out)
	}
	for _, beginning := range []string{"sudo cairn status", "sudo cairn verify", "journalctl"} {
		told(install, beginning)
	}

	// The editor writes the lines that the page shows.
	lines := regexp.MustCompile("(?s)```ini\n(.*?)```").FindStringSubmatch(read(t, testkit.RepoPath("docs/start/drives.md")))[1]
	edit := strings.TrimPrefix(inline(t, "start/drives.md", "sudo systemctl edit"), "sudo ")
	if out := m.sh(fmt.Sprintf("cat >/srv/lines <<'END'\n%sEND\nEDITOR='cp /srv/lines' script -qec '%s' /dev/null\nsystemctl show -P RequiresMountsFor cairn", lines, edit)); !strings.Contains(out, "/mnt/disk2") {
		t.Errorf("the service does not wait for its disks: %s", out)
	}
}

// serverCommands returns the commands that start servers or admit them to a cluster, from the blocks without a mark.
func serverCommands(page string) (all []string) {
	starts := regexp.MustCompile(`(?m)^ *((?:\w+=\S+ )*cairn (?:server|dev|cluster token)\b[^#\n]*)`)
	for _, block := range regexp.MustCompile("(?ms)^(<!-- [a-z: ]+ -->\n)? *```sh\n(.*?)^ *```").FindAllStringSubmatch(page, -1) {
		for _, m := range starts.FindAllStringSubmatch(strings.ReplaceAll(block[2], "go run ./cmd/cairn", "cairn"), -1) {
			if block[1] == "" {
				all = append(all, m[1])
			}
		}
	}
	return all
}

// untilReady returns a script that starts a server in the background, and waits until it is ready.
func untilReady(cairn, line string) string {
	return fmt.Sprintf("%s >server.log 2>&1 &\n%s health --timeout 2m || { cat server.log; exit 1; }\n", line, cairn)
}

// stopServer stops the server of untilReady, which must end without an error.
const stopServer = "kill $!; wait $! || { cat server.log; exit 1; }"

// twoNodes runs the commands for the first node, the token and the second node of a cluster.
func twoNodes(t *testing.T, a, b *machine, lines []string) {
	address := func(m *machine) string {
		return run(t, "docker", "inspect", "--format", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", m.id)
	}
	here := strings.NewReplacer("10.0.1.1", address(a), "10.0.2.1", address(b)).Replace
	dir := regexp.MustCompile(`--data-dir \S+`).FindString(lines[0])
	if dir != "" { // the page begins with a single-node store there
		a.sh("cd /srv\n" + untilReady("cairn", "cairn server "+dir) + stopServer)
	}
	a.sh("cd /srv\ncairn cluster init " + dir + "\n" + untilReady("cairn", here(lines[0])) + lines[1])
	name := regexp.MustCompile(`\w+\.token`).FindString(lines[1])
	token := filepath.Join(t.TempDir(), name)
	run(t, "docker", "cp", a.id+":/srv/"+name, token)
	run(t, "docker", "cp", token, b.id+":/srv/")
	if out := b.sh(
		"cd /srv\n" + untilReady("cairn", here(lines[2])) + "cairn try --timeout 1m " + dir + "; cairn status " + dir,
	); !strings.Contains(out, "2 of 2 up") {
		t.Errorf("after %q:\n%s", lines, out)
	}
}

// runDocsImageCommands runs the commands for the image. The container, the volume and the port get other names, because
// this machine may have a cairn of its own.
func runDocsImageCommands(t *testing.T, release string) {
	const page = "guides/other-installations.md"
	free, id := ports.Reserve(t), fmt.Sprintf("cairn-told-%d", os.Getpid())
	before, _ := command(t.Context(), "", nil, "docker", "image", "inspect", "--format", "{{.Id}}", "cairn:latest")
	script := strings.NewReplacer("VERSION", "0.1.0", "--name cairn", "--name "+id, "-v cairn:", "-v "+id+":", "exec cairn", "exec "+id,
		"127.0.0.1:9000", free).Replace(documented(t, page, "image"))
	out, err := command(t.Context(), release, nil, "bash", "-euc", script)
	if err != nil || !strings.Contains(out, "works") {
		t.Errorf("want the output to say that the store works, got %s (%v)", out, err)
	}
	for _, line := range []string{inline(t, "reference/configuration.md", "docker exec"), inline(t, page, "docker rm"),
		inline(t, page, "docker volume rm")} {
		run(t, strings.Fields(strings.NewReplacer("NAME", id, " cairn", " "+id).Replace(line))...)
	}
	for _, m := range regexp.MustCompile(`Loaded image: (\S+)`).FindAllStringSubmatch(out, -1) {
		run(t, "docker", "image", "rm", m[1])
	}
	if strings.HasPrefix(before, "sha256:") {
		run(t, "docker", "tag", before, "cairn:latest")
	}
}
