//go:build e2e

package e2e

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/textproto"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestDocsStartPagesWork follows the pages of docs/start/ from the first to the last, word for word, on machines
// with the names, addresses and disks of their examples. It runs each block of commands, saves each block that begins with
// the name of a file, and compares the output. A block belongs to a1, unless its first line ends with "on MACHINE".
//
// The machines are namespaces in a network without a way out: see scripts/machine.sh.
func TestDocsStartPagesWork(t *testing.T) {
	tier.Release(t)
	if !inOwnNetwork(t) {
		return
	}
	compare, r, steps := testkit.Excerpts(t), newStartReader(t), stepsInWords()
	var read []string
	for page := "docs/start/concepts.md"; page != ""; {
		read = append(read, page)
		text := testkit.ReadPage(t, page)
		r.newShells()
		for _, b := range startBlocks(text) {
			for key, step := range steps {
				if key.page == filepath.Base(page) && strings.Contains(b.text, key.before) {
					delete(steps, key)
					step(r)
					break
				}
			}
			r.follow(b)
		}
		page = ""
		if next := regexp.MustCompile(`(?m)^Next: \[.*\]\((.*)\)$`).FindStringSubmatch(text); next != nil {
			page = "docs/start/" + next[1]
		}
	}
	compare(r.printed...)
	for key := range steps {
		t.Errorf("%s has no block with %q: correct or remove its step", key.page, key.before)
	}
	for _, page := range testkit.ManualPages(t) {
		if strings.HasPrefix(page, "docs/start/") && !slices.Contains(read, page) {
			t.Errorf("no page leads to %s: want a line \"Next:\" at the end of the page before it", page)
		}
	}
}

// place is the first block of a page that contains a text. A block can have only one step.
type place struct{ page, before string }

// stepsInWords returns what the pages say in sentences, or what happens to the reader, by the block that follows it.
func stepsInWords() map[place]func(*startReader) {
	settle := func(r *startReader) {
		r.waitStatus("6 of 6 up", "Any one machine, or any two drives, can fail", "healthy")
	}
	return map[place]func(*startReader){
		{"clients.md", "aws s3 cp hello.txt"}: func(r *startReader) {
			r.run("a1", r.copy(`(?m)^((?:export AWS_.*\n)+)`))
		},
		{"drives.md", "cairn status"}: func(r *startReader) { r.waitStatus("3 of 3 up", "Any one drive can fail") },
		{"drives.md", "cairn verify"}: func(r *startReader) { r.waitStatus("2 of 2 up") },
		{"cluster.md", "b1.token /etc/cairn/join-token"}: func(r *startReader) {
			r.run("b1", "sudo apt install cairn")
		},
		{"cluster.md", "# on c1"}: func(r *startReader) {
			r.run("c1", "sudo apt install cairn")
			forC1 := strings.NewReplacer("b1", "c1", "10.0.2.1", "10.0.3.1")
			_, section, _ := strings.Cut(testkit.ReadPage(r.t, "docs/start/cluster.md"), "## 2. The other nodes\n")
			section, _, _ = strings.Cut(section, "\n## ")
			for _, b := range startBlocks(forC1.Replace(section)) {
				r.follow(b)
			}
			settle(r)
		},
		{"cluster.md", "listen s3"}:                   func(r *startReader) { r.run("proxy", "cat ../s3.crt ../s3.key >/etc/ssl/s3.pem") },
		{"events.md", "target add"}:                   func(r *startReader) { waitPort(r.t, "10.0.1.1:8080") },
		{"events.md", "cat events.log"}:               func(r *startReader) { r.waitFor("the event", "grep hello.txt events.log") },
		{"status-and-alarms.md", "sudo cairn status"}: settle,
		{"status-and-alarms.md", "sudo cairn alarms\n"}: func(r *startReader) {
			r.run("b1", "systemctl stop cairn")
			wait.NoError(r.t, 10*time.Minute, func() error {
				if !strings.Contains(r.mail.String(), "Node b1") {
					return fmt.Errorf("want a mail about node b1, got:\n%s", r.mail)
				}
				return nil
			})
		},
		{"backup.md", "site add"}: func(r *startReader) {
			r.run("b1", "systemctl restart cairn")
			r.run("provider", `echo a-long-secret-key >cloud.secret
				export CAIRN_ROOT_ACCESS_KEY=KEY CAIRN_ROOT_SECRET_KEY=a-long-secret-key CAIRN_DATA_DIR=/mnt/disk1/data
				cairn server --listen :443 --tls-cert ../s3.crt --tls-key ../s3.key >/run/machine/log 2>&1 &
				cairn health --timeout 1m
				export AWS_ACCESS_KEY_ID=KEY AWS_SECRET_ACCESS_KEY=a-long-secret-key
				aws --endpoint-url https://s3.example.net s3 mb s3://acme-backup`)
			settle(r)
		},
		{"backup.md", "sudo cairn status"}: func(r *startReader) {
			r.run("spare", "echo "+r.copy(`(?m)^ *passphrase +(\S+)$`)+" >passphrase.txt")
		},
		{"backup.md", "aws s3 cp"}: func(r *startReader) { // without a terminal, the drill prints the same in another form
			r.run("spare", r.copy(`(?m)^ *(eval .*)$`)+"; export AWS_ENDPOINT_URL="+r.copy(`--endpoint-url (\S+)`))
		},
		{"backup.md", "systemctl stop"}: func(r *startReader) {
			r.run("spare", `sudo apt install cairn
				install -d -m 700 -o cairn -g cairn /mnt/disk1/cairn /mnt/disk2/cairn
				echo 'drives: [{path: /mnt/disk1/cairn}, {path: /mnt/disk2/cairn}]' >>/etc/cairn/cairn.yaml`)
		},
		{"upgrade.md", "cairn version"}: func(r *startReader) {
			// The key that rclone has saved on the page for clients must work in the restored store.
			r.run("spare", "rclone cat cairn:photos/album/film.mp4 | cmp - album/film.mp4")
		},
		{"upgrade.md", "status --all"}: func(r *startReader) {
			r.waitFor("that all nodes may stop", `test "$(sudo cairn status --all | grep -c 'may stop now')" = 3`)
		},
		{"failed-drive.md", "sudo cairn status"}: func(r *startReader) {
			settle(r)
			// The ioctl FS_IOC_SHUTDOWN makes the file system fail all further requests.
			r.run("b1", `python3 -c 'import fcntl, os; fcntl.ioctl(os.open("/mnt/disk1", 0), 0x8004587d, b"\2\0\0\0")'`)
			r.waitFor("the warning", "sudo cairn status | grep '^! Drive b1:/mnt/disk1/cairn'")
		},
		{"failed-drive.md", "install -d"}: func(r *startReader) { r.run("b1", "machine.sh disk /mnt/disk1") },
		{"failed-drive.md", "# on a1"}:    settle,
		{"failed-node.md", "aws s3 cp"}: func(r *startReader) {
			r.run("b1", "kill -KILL $(cat /run/cairn.pid)")
			r.waitFor("the warning", "sudo cairn status | grep '^! Node b1 .* has not responded since'")
		},
	}
}

// startBlock is a block of code in a page, other than output.
type startBlock struct{ language, text string }

func startBlocks(page string) (all []startBlock) {
	for _, m := range regexp.MustCompile("(?ms)^ *```(\\w+)\n(.*?)^ *```").FindAllStringSubmatch(page, -1) {
		if m[1] != "text" {
			all = append(all, startBlock{m[1], m[2]})
		}
	}
	return all
}

// startReader has a shell on each machine.
type startReader struct {
	t        *testing.T
	dir      string
	env      []string
	machines map[string]int // the process that holds the namespaces
	printed  []string       // by the blocks of the pages
	mail     *testkit.LogBuffer
}

func newStartReader(t *testing.T) *startReader {
	bin, err := build()
	testkit.Must(t, err)
	tool(t, "haproxy", []string{"-v"}, "haproxy")
	tool(t, "rclone", []string{"version"}, "rclone")
	tool(t, "restic", []string{"version"}, "restic")
	r := &startReader{t: t, dir: t.TempDir(), machines: map[string]int{}, mail: new(testkit.LogBuffer)}
	home, programs := filepath.Join(r.dir, "home"), t.TempDir()
	testkit.Must(t, os.Mkdir(home, 0o755)) // all machines have it, so the reader need not copy tokens
	aws, knowsEndpoint := awsPath(t)
	if !knowsEndpoint {
		t.Fatal("install aws-cli 1.29 or 2.13, or a newer one")
	}
	// These two do not use the system's authorities, and may need this process's PATH to find their Python.
	for name, path := range map[string]string{"aws": aws, "python3": pythonWithBoto3(t)} {
		path, err := exec.LookPath(path)
		testkit.Must(t, err)
		script := fmt.Sprintf("#!/bin/sh\nPATH='%s' AWS_CA_BUNDLE=%s/s3.crt exec %s \"$@\"\n", os.Getenv("PATH"), r.dir, path)
		testkit.Must(t, os.WriteFile(filepath.Join(programs, name), []byte(script), 0o755))
	}
	r.env = []string{
		"PATH=" + programs + ":/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=" + home, "LC_ALL=C.UTF-8", "AWS_EC2_METADATA_DISABLED=true",
	}
	command(t, nil, r.dir, "sh", "-ec", `
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout s3.key -out s3.crt \
			-subj /CN=s3.example.com -addext subjectAltName=DNS:s3.example.com,DNS:s3.example.net
		ip link add name switch up type bridge
		ip address add 10.0.0.2/16 dev switch`)
	for name, address := range map[string]string{
		"a1": "10.0.1.1", "b1": "10.0.2.1", "c1": "10.0.3.1", "proxy": "10.0.0.1", "provider": "10.0.0.3", "spare": "10.0.0.4",
	} {
		r.boot(name, address, bin)
	}
	receiveMail(t, "10.0.0.2:587", r.mail)
	return r
}

// boot starts a machine. All of its processes end with the test.
func (r *startReader) boot(name, address, bin string) {
	t := r.t
	cmd := exec.Command("unshare", "--net", "--mount", "--uts", "--pid", "--mount-proc", "--kill-child",
		testkit.RepoPath("test", "e2e", "scripts", "machine.sh"), "boot", name, r.dir, bin)
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	testkit.Must(t, err)
	output, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	t.Cleanup(func() {
		input.Close()
		if err := cmd.Wait(); err != nil || t.Failed() {
			log, _ := os.ReadFile(filepath.Join(r.dir, name, "log")) // a machine without a service has none
			t.Logf("the log of %s (%v):\n%s", name, err, log[max(0, len(log)-5000):])
		}
	})
	if line, _ := bufio.NewReader(output).ReadString('\n'); line != "booted\n" {
		t.Fatalf("machine %s did not boot", name)
	}
	r.machines[name] = cmd.Process.Pid
	command(t, nil, r.dir, "sh", "-ec",
		fmt.Sprintf("ip link add name %s up master switch type veth peer name eth0 netns %d", name, cmd.Process.Pid))
	r.run(name, "ip address add "+address+"/16 dev eth0; ip link set eth0 up")
}

// newShells forgets all variables, so that a page cannot depend on those of an earlier one.
func (r *startReader) newShells() {
	for name := range r.machines {
		testkit.Must(r.t, os.WriteFile(filepath.Join(r.dir, name, "variables"), nil, 0o600))
	}
}

// follow runs or saves a block.
func (r *startReader) follow(b startBlock) {
	r.t.Helper()
	first, _, _ := strings.Cut(b.text, "\n")
	file, machine := "", "a1"
	if m := regexp.MustCompile(`^#(?: (\S*\.\w+))?(?: on (\w+))?$`).FindStringSubmatch(first); m != nil {
		file, machine = m[1], cmp.Or(m[2], machine)
	}
	switch {
	case strings.Contains(b.text, "# serves until you press Ctrl-C"):
		r.run(machine, "{\n"+b.text+"} >served.log 2>&1 &")
		r.waitFor("the end of its output", "grep 's3 sync' served.log")
		r.printed = append(r.printed, r.run(machine, "cat served.log"))
		r.t.Log(r.printed[len(r.printed)-1])
	case b.language == "sh":
		out, err := r.try(machine, b.text)
		r.t.Logf("on %s:\n%s\n%s", machine, b.text, out)
		if err != nil {
			r.t.Errorf("want the commands above to succeed, got %v", err)
		}
		r.printed = append(r.printed, out)
	case file != "":
		r.run(machine, "cat >"+file+" <<'END OF FILE'\n"+b.text+"END OF FILE")
	case b.language != "ini": // TestDocsServerCommandsWork gives that to systemd
		r.t.Errorf("want the name of a file in the first line of this block:\n%s", b.text)
	}
}

// copy returns a part of the last output: the first group of a pattern.
func (r *startReader) copy(pattern string) string {
	r.t.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(r.printed[len(r.printed)-1])
	if m == nil {
		r.t.Fatalf("want the last output to match %s", pattern)
	}
	return m[1]
}

// try runs a script in the shell of a machine. Its output goes to a file, which a process in the background may keep open.
func (r *startReader) try(machine, script string) (string, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), 3*time.Minute)
	defer cancel()
	out, err := os.CreateTemp(r.dir, "output")
	testkit.Must(r.t, err)
	defer out.Close()
	pid := fmt.Sprint(r.machines[machine])
	script = "cd; touch /run/machine/variables; . /run/machine/variables\n" + script + "\nexport -p >/run/machine/variables"
	cmd := exec.CommandContext(ctx, "nsenter", "--target", pid, "--net", "--mount", "--uts", "--pid=/proc/"+pid+"/ns/pid_for_children",
		"bash", "-euc", script)
	cmd.Env, cmd.Stdout, cmd.Stderr = r.env, out, out
	failure := cmd.Run()
	text, err := os.ReadFile(out.Name())
	testkit.Must(r.t, err)
	return string(text), failure
}

func (r *startReader) run(machine, script string) string {
	r.t.Helper()
	out, err := r.try(machine, script)
	if err != nil {
		r.t.Fatalf("want this to succeed on %s:\n%s\ngot %v:\n%s", machine, script, err, out)
	}
	return out
}

// waitFor repeats a script on a1 until it succeeds.
func (r *startReader) waitFor(what, script string) {
	r.t.Helper()
	wait.NoError(r.t, 5*time.Minute, func() error {
		if _, err := r.try("a1", script+" || { sleep 1; false; }"); err != nil {
			status, _ := r.try("a1", "sudo cairn status")
			return fmt.Errorf("waiting for %s: %w\n%s", what, err, status)
		}
		return nil
	})
}

// waitStatus waits until the status contains some texts, and no data moves.
func (r *startReader) waitStatus(texts ...string) {
	r.t.Helper()
	script := `status=$(sudo cairn status) && ! grep -q '^  moving' <<<"$status"`
	for _, text := range texts {
		script += ` && grep -q '` + text + `' <<<"$status"`
	}
	r.waitFor(fmt.Sprintf("a status with %q", texts), script)
}

// receiveMail accepts every mail at an address, and writes it to w.
func receiveMail(t *testing.T, address string, w io.Writer) {
	l, err := net.Listen("tcp", address)
	testkit.Must(t, err)
	t.Cleanup(func() { l.Close() })
	// After a failed write, the next read fails too, and ends the session.
	serve := func(c *textproto.Conn) {
		defer c.Close()
		_ = c.PrintfLine("220 ready")
		for line, err := c.ReadLine(); err == nil && line != "QUIT"; line, err = c.ReadLine() {
			if line == "DATA" {
				_ = c.PrintfLine("354 continue")
				_, _ = io.Copy(w, c.DotReader())
			}
			_ = c.PrintfLine("250 ok")
		}
		_ = c.PrintfLine("221 bye")
	}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go serve(textproto.NewConn(conn))
		}
	}()
}
