//go:build integration

package integration

import (
	"archive/zip"
	"context"
	"encoding/json"
	"io"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/net/netsim"
	"cairn/cmd/cairn/cli"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/tier"
)

// trace starts 'cairn trace'. The returned function interrupts it.
func (m *machine) trace(out io.Writer, flags string) (stop func() (code int)) {
	ctx, cancel := context.WithCancel(m.Context())
	ended := make(chan int, 1)
	go func() { ended <- cli.Run(ctx, words("trace "+flags), m.deps(out, out)) }()
	time.Sleep(time.Second)
	return func() int {
		time.Sleep(time.Second)
		cancel()
		return <-ended
	}
}

func wantTexts(t *testing.T, text string, present bool, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if strings.Contains(text, part) != present {
			t.Errorf("want %q present: %v, in:\n%s", part, present, text)
		}
	}
}

func TestTraceFollowsAllNodesThroughAnOutage(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		r := &reader{}
		r.begin(t)
		defer r.end()
		unread, stalled := io.Pipe()
		defer r.trace(stalled, "")()
		defer unread.Close()
		var all, one testkit.LogBuffer
		stopAll, stopOne := r.trace(&all, "--bucket photos"), r.trace(&one, "--node b1 --limit 1 --json")
		b, c := r.nodes["b1"], r.nodes["c1"]
		r.store(0)
		b.store(1)
		c.halt()
		time.Sleep(20 * time.Second)
		b.store(2)
		c.start()
		time.Sleep(10 * time.Second)
		c.store(3)
		if first, second := stopAll(), stopOne(); first != cli.ExitOK || second != cli.ExitOK {
			t.Errorf("exit codes %d and %d, want 0", first, second)
		}
		for _, want := range []string{"200 PutObject photos/0", "photos/1", "photos/2", "photos/3", "node c1 are missing"} {
			if strings.Count(all.String(), want) != 1 {
				t.Errorf("want %q once in:\n%s", want, &all)
			}
		}
		wantTexts(t, one.String(), true, `{"node":"b1","request":`, `"key":"1"`, `"bytes_in":30000`, `"user":"root"`)
		wantTexts(t, one.String(), false, `"key":"0"`, `"key":"2"`)
		_, failed := r.run("cairn trace --node d1")
		wantTexts(t, failed, true, `no node "d1"`)
	})
}

func TestTraceAndBundleRevealNoSecrets(t *testing.T) {
	t.Chdir(t.TempDir())
	bubble.Test(t, func(t *testing.T) {
		m := newMachine(t, "domains: [canary.example.com]")
		m.start()
		defer m.halt()
		keys, err := config.ReadCredentials(m.dir)
		m.must(err)
		var lines, text testkit.LogBuffer
		stopLines, stopText := m.trace(&lines, "--json"), m.trace(&text, "")
		for _, path := range []string{"/canary-bucket", "/canary-bucket/canary-key"} {
			_, err = m.s3("PUT", path, nil)
			m.must(err)
		}
		client := &http.Client{Transport: &http.Transport{DialContext: m.deps(nil, nil).Dial, DisableKeepAlives: true}}
		const endpoint = "http://127.0.0.1:9000/"
		for _, target := range []string{
			"b-1/v4?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=HIDDEN&X-Amz-Signature=HIDDEN&X-Amz-Security-Token=HIDDEN",
			"b-1/v2?AWSAccessKeyId=HIDDEN&Expires=946690000&Signature=HIDDEN", "b-1/escaped%3FX-Amz-Signature%3DHIDDEN", "b-1/%1B[2J?token=HIDDEN",
		} {
			req, err := http.NewRequest("GET", endpoint+target, nil)
			m.must(err)
			req.Header.Set("Referer", endpoint+target)
			req.Header.Set("X-Amz-Server-Side-Encryption-Customer-Key", "HIDDEN")
			sdktest.Send(t, client, req)
		}
		resp, err := client.Post(endpoint, "application/x-www-form-urlencoded", strings.NewReader("Version=2011-06-15&Action=AssumeRoleWithWebIdentity&WebIdentityToken=HIDDEN"))
		m.must(err)
		m.must(resp.Body.Close())
		stopLines()
		stopText()
		for _, out := range []string{lines.String(), text.String()} {
			wantTexts(t, out, true, "canary-key", "v4", "v2", "escaped", "[2J", "AssumeRoleWithWebIdentity")
			wantTexts(t, out, false, "HIDDEN", keys.SecretKey, "\x1b")
		}

		m.do("cairn user add canary-user --bucket canary-bucket --read-only")
		m.do("cairn encrypt start canary-bucket")
		m.do("cairn audit start --bucket canary-bucket --prefix canary-prefix")
		m.until("the status names the bucket", func() bool { return strings.Contains(m.do("cairn status --json"), "canary") })
		m.do("cairn doctor --size 4MiB --bundle -o support.zip")
		archive, err := zip.OpenReader("support.zip")
		m.must(err)
		defer archive.Close()
		content := ""
		for _, f := range archive.File {
			b, err := fs.ReadFile(archive, f.Name)
			m.must(err)
			content += string(b)
		}
		wantTexts(t, content, true, "v1.2.3", `"max-requests"`, `"leader"`, `"alarms"`)
		wantTexts(t, content, false, "canary", keys.SecretKey, keys.AccessKey)
		for _, flags := range []string{"--bundle -o support.zip", "--bundle -o missing/x.zip", "-o x.zip", "--size 1KiB"} {
			_, failed := m.run("cairn doctor " + flags)
			wantTexts(t, failed, true, "exit code 2")
		}
	})
}

func TestDoctorNamesEachFaultOfACluster(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		r := &reader{}
		r.begin(t)
		defer r.end()
		wantFound := func(flags string, warns bool, want ...string) {
			t.Helper()
			out, failed := r.run("cairn doctor --json --size 4MiB " + flags)
			var d status.Diagnosis
			r.must(json.Unmarshal([]byte(out), &d))
			var got []string
			for _, f := range d.Findings {
				if f.Check != "file-system" && f.Check != "open-files" { // these are not simulated
					got = append(got, f.Check+" "+f.Subject)
				}
			}
			if !slices.Equal(got, want) || warns != strings.HasPrefix(failed, "exit code 3") {
				t.Errorf("want %q, got %+v\n%s", want, d.Findings, failed)
			}
		}
		wantFound("", false)

		b, c := r.nodes["b1"], r.nodes["c1"]
		c.ahead.Store(int64(3 * time.Second))
		remove := b.fs.Inject(memfs.Fault{Ops: memfs.OpSync, Path: "/mnt/disk2/probe", Delay: time.Second})
		r.must(r.sim.Set(netsim.Rules{Rules: []netsim.Rule{{From: "node:a1", To: "node:b1", OneWay: true, Bandwidth: 10 << 20}}}))
		wantFound("", true, "clock c1", "network-speed a1", "drive-speed b1:/mnt/disk2")
		wantFound("--quick --node b1", false)
		remove()
		r.must(r.sim.Set(netsim.Rules{}))

		c.halt()
		remove = b.fs.Inject(memfs.Fault{Ops: memfs.OpCreate, Path: "/mnt/disk1/probe", Delay: time.Minute})
		// The others cannot tell a stopped node from one behind a firewall.
		wantFound("", true, "network a1", "drive b1:/mnt/disk1", "network b1", "node c1")
		remove()
		time.Sleep(time.Minute)
		r.wantFilled()
	})
}
