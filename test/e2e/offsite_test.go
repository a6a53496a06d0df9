//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/test/testkit"
	"cairn/test/testkit/provider"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

// TestOffsiteBackupOutlivesAllNodes backs up three nodes under load, destroys them, and restores them onto one machine.
func TestOffsiteBackupOutlivesAllNodes(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	clock, cloud := newClock(t), startCloud(t, provider.AWS())
	c := startNodes(t, 3, 1, "--restore-time-max", "1ms", "--console-listen", "off")
	first := c.all[0]
	e := &everything{t: t, p: first, content: noiseBytes, encryptedSize: 200_000, frozen: true}
	e.fill()
	e.bucketWithSettings(frozenProcess)
	e.bucketWithHistory()
	for i := range 64 { // more than the mover brings home at the same time
		e.put(plainBucket, fmt.Sprint("many/", i), 5000+int64(i), nil)
	}
	e.want = e.look()
	load := startOverwrites(t, c)
	clock.step("filled")

	cloud.register(first)
	killDuringFirstRound(t, c, cloud)
	first.awaitRound()
	earlierPacks := cloud.packs(backupBucket)
	clock.step("first round, with a kill")

	cert, key, _ := selfSigned(t, t.TempDir())
	app := newTenant(t, first, startProxy(t, "nginx", first.host, cert, key))
	db := backUpDatabase(t, app)
	db.destroy()
	first.mustAdmin("keys", "rotate", "alias/photos")
	settings := first.mustAdmin("export")
	acknowledged := load.acknowledged()
	first.mustAdmin("backup", "start", "--wait")
	if slices.Equal(load.acknowledged(), acknowledged) {
		t.Error("the clients have written nothing during the round")
	}
	for _, p := range c.all {
		p.destroy()
	}
	load.stop()
	clock.step("second round, with a database")

	drill(t, cloud, func(p *process) {
		e.same(p, "in a drill", "user ")
		load.check(p, acknowledged)
	})
	clock.step("drill")

	// The mover begins with the oldest buckets, so it waits for these packs before it reaches the database.
	p := cloud.restore(backupBucket)
	_, release := cloud.stall(func(r *http.Request) bool { return slices.Contains(earlierPacks, r.URL.Path) })
	p.start()
	if p.access == first.access || p.secret == first.secret {
		t.Error("the restored store has the original's root credentials")
	}
	p.mustAdmin("confirm")
	remote := p.offsiteBytes(app.bucket)
	app.host = startProxy(t, "nginx", p.host, cert, key)
	db.configure(app)
	db.restore()
	if left := p.offsiteBytes(app.bucket); remote < 10<<20 || left < remote-(1<<20) { // pgBackRest may replace its small files
		t.Errorf("of the database, %d bytes were remote before its restore, and %d after it: want all", remote, left)
	}
	release()
	e.same(p, "while the data comes home")
	clock.step("restored, and pgBackRest")

	p.awaitOffsiteBytes(0)
	p.awaitRound()
	p.wantClean()
	cloud.disconnect()
	e.same(p, "without the provider")
	load.check(p, acknowledged)
	if got := p.mustAdmin("export"); got != settings {
		t.Errorf("the settings are\n%s\nand were\n%s", got, settings)
	}
	e.complete("open", e.open)
	wantObject(t, p.client(), plainBucket, "open", uploadedBytes(noiseBytes))
	e.put(plainBucket, "told later", 10, nil)
	if events := p.events("tail", plainBucket, "--no-follow"); !strings.Contains(events, "told+later") {
		t.Errorf("want an event from the restored rule and target, got %s", events)
	}
	clock.step("at home")
}

// killDuringFirstRound starts the backup, and kills the node that writes it after the provider has got a pack.
func killDuringFirstRound(t *testing.T, c *nodes, cloud *cloud) {
	t.Helper()
	var packs atomic.Int64
	arrived, release := cloud.stall(func(r *http.Request) bool {
		return r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/data/") && packs.Add(1) > 1
	})
	cloud.attach(c.all[0], backupBucket, "backup", "start", "cloud/"+backupBucket)
	select {
	case <-arrived:
	case <-time.After(clusterMax):
		t.Fatalf("the round has uploaded %d packs, want at least two", packs.Load())
	}
	var writer *process
	wait.Until(t, clusterMax, "a leader", func() bool { writer = c.leader("system"); return writer != nil })
	writer.kill()
	if rounds := c.all[0].mustAdmin(cloud.restoreCommand(backupBucket, "--list", "--json")...); strings.TrimSpace(rounds) != "[]" {
		t.Errorf("an unfinished round is offered for a restore: %s", rounds)
	}
	release()
	startAll([]*process{writer})
}

// newTenant creates a bucket for a database, and a user for it.
func newTenant(t *testing.T, p *process, proxy string) tenant {
	t.Helper()
	bucket := newBucket(t, p.endpoint)
	var created admin.UserKey
	out := p.mustAdmin("user", "create", "postgres", "--bucket", bucket, "--read-write", "--json")
	testkit.Must(t, json.Unmarshal([]byte(out), &created))
	return tenant{endpoint: endpoint{proxy, created.AccessKey, created.SecretKey}, bucket: bucket}
}

// drill opens the backup read-only for check. The provider must get only reads.
func drill(t *testing.T, cloud *cloud, check func(*process)) {
	t.Helper()
	cloud.SetFault(func(r *http.Request) *provider.Refusal {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			t.Errorf("the drill has sent %s %s", r.Method, r.URL)
		}
		return nil
	})
	defer cloud.SetFault(nil)
	bin, err := build()
	testkit.Must(t, err)
	p := prepare(t)
	cmd := exec.Command(bin, cloud.restoreCommand(backupBucket, append(p.flags(), "--read-only")...)...)
	cmd.Stdout, cmd.Stderr = p.log, p.log
	testkit.Must(t, cmd.Start())
	p.cmd, p.done = cmd, make(chan struct{})
	go func() {
		_ = cmd.Wait() // stop checks the exit code
		close(p.done)
	}()
	p.waitReady(clusterMax)
	root, err := config.ReadCredentials(p.data)
	testkit.Must(t, err)
	p.access, p.secret = root.AccessKey, root.SecretKey
	check(p)
	_, err = p.once().DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: new(plainBucket), Key: new("a")})
	if err == nil {
		t.Error("the drill has deleted an object")
	}
	p.stop(startTimeout)
}

// overwrites are clients that each replace one object again and again, through all nodes in turn.
type overwrites struct {
	t      *testing.T
	bucket string
	last   [4]atomic.Uint64 // the number of each client's last acknowledged write
	stop   func()
}

// overwritten returns the content of a write. It begins with its number, and is inline, copied or erasure-coded.
func overwritten(client int, number uint64) []byte {
	size := []int64{100, 20_000, 400_000}[number%3]
	return append(binary.BigEndian.AppendUint64(nil, number), noiseBytes(uint64(client)<<32|number, size)...)
}

func startOverwrites(t *testing.T, c *nodes) *overwrites {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	o := &overwrites{t: t, bucket: c.bucket, stop: func() { cancel(); running.Wait() }}
	t.Cleanup(o.stop)
	for client := range o.last {
		key := fmt.Sprint(client)
		put(t, c.all[0].client(), o.bucket, key, overwritten(client, 0))
		running.Go(func() {
			for number := uint64(1); ctx.Err() == nil; number++ {
				began, node := time.Now(), c.all[int(number/3)%len(c.all)]
				in := &s3.PutObjectInput{Bucket: &o.bucket, Key: &key, Body: bytes.NewReader(overwritten(client, number))}
				if _, err := node.once().PutObject(ctx, in); err == nil {
					o.last[client].Store(number)
				}
				rest(began)
			}
		})
	}
	return o
}

func (o *overwrites) acknowledged() (numbers []uint64) {
	for client := range o.last {
		numbers = append(numbers, o.last[client].Load())
	}
	return numbers
}

// check expects each object to be a whole write that is no older than an acknowledged one.
func (o *overwrites) check(p *process, acknowledged []uint64) {
	o.t.Helper()
	for client, least := range acknowledged {
		got, err := get(o.t.Context(), p.client(), o.bucket, fmt.Sprint(client))
		testkit.Must(o.t, err)
		number := binary.BigEndian.Uint64(got)
		if whole := bytes.Equal(got, overwritten(client, number)); number < least || !whole {
			o.t.Errorf("the object of client %d is write %d (whole: %t), want %d or a later one", client, number, whole, least)
		}
	}
}
