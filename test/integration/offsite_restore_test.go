//go:build integration

package integration

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"cairn/cmd/cairn/cli"
	"cairn/server"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/test/testkit"
	"cairn/test/testkit/clitest"
	"cairn/test/testkit/ports"
	"cairn/test/testkit/sdktest"
	"cairn/test/testkit/servertest"
	"cairn/test/testkit/wait"
)

func nodeSettings(t *testing.T, name, dir string) config.Config {
	cfg := offsiteConfig(dir)
	cfg.Node, cfg.Zone, cfg.ClusterListen = name, name, ports.Reserve(t)
	return cfg
}

func (s *offsiteStore) join(name, sealKeyFile string) *offsiteStore {
	cfg := nodeSettings(s.t, name, s.t.TempDir())
	cfg.JoinToken, cfg.SealKeyFile = strings.TrimSpace(s.cairn("cluster", "token")), sealKeyFile
	return startOffsiteStore(s.t, cfg)
}

func TestThreeNodesAreRestoredOntoOneMachineWithTwoDrives(t *testing.T) {
	t.Parallel()
	cloud := newProvider(t)
	cfg := nodeSettings(t, "a", t.TempDir())
	cfg.ClusterInit, cfg.SealKeyFile = true, file(t, strings.Repeat("0123456789abcdef", 4))
	first := startOffsiteStore(t, cfg)
	nodes := []*offsiteStore{first, first.join("b", cfg.SealKeyFile), first.join("c", cfg.SealKeyFile)}
	first.fill()
	first.addTarget()
	var ann admin.UserKey
	testkit.Must(t, json.Unmarshal([]byte(first.cairn("user", "add", "ann", "--bucket", "photos", "--read-only", "--json")), &ann))
	first.cairn("cluster", "rotate-ca")
	want := describe(t, first.s3)
	cloud.backUp(first)
	for _, n := range nodes {
		n.Stop()
	}

	cfg = offsiteConfig(t.TempDir())
	cfg.Drives = []config.DriveSpec{{Path: t.TempDir()}, {Path: t.TempDir()}}
	out := cairn(t, cloud.restore("--data-dir", cfg.DataDir, "--drive", "path="+cfg.Drives[0].Path, "--drive", "path="+cfg.Drives[1].Path)...)
	t.Log(out)
	wantText(t, out, "your own seal key")
	restored := startOffsiteStore(t, cfg)
	if restored.root == first.root {
		t.Error("the restored store has the original's root credentials")
	}
	wantObjects(t, restored.s3, want)
	asAnn, read := sdktest.NewClient(restored.url, ann.AccessKey, ann.SecretKey), &s3.HeadObjectInput{Bucket: new("photos"), Key: new("parts")}
	if _, err := asAnn.HeadObject(t.Context(), read); err == nil {
		t.Error("a user can read before the confirmation")
	}
	wantText(t, restored.cairn("confirm", "--yes"), "off-site backup to cloud/acme-backup")
	restored.cairn("events", "target", "test", "hooks")
	_, err := asAnn.HeadObject(t.Context(), read)
	testkit.Must(t, err)
	restored.put("later", 70_000, nil)
	restored.cairn("backup", "start", "--wait")
	restored.cairn("verify")
	st, err := restored.Status(t.Context())
	testkit.Must(t, err)
	t.Log(st.Warnings)
}

func wantNoStart(t *testing.T, cfg config.Config) {
	t.Helper()
	if err := servertest.Serve(t.Context(), cfg, server.Env{}); err == nil || !strings.Contains(err.Error(), "has not finished") {
		t.Fatalf("the start after an interrupted restore has returned %v, want a refusal", err)
	}
}

func TestRestoreOfASingleNode(t *testing.T) {
	t.Parallel()
	cloud := newProvider(t)
	original := startOffsiteStore(t, offsiteConfig(t.TempDir()))
	original.fill()
	original.addTarget()
	want := describe(t, original.s3)
	cloud.backUp(original)
	original.Stop()

	t.Run("bad input changes nothing", func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "new")
		wrong := cloud.restore("--data-dir", dir)
		wrong[len(wrong)-3] = "@" + file(t, "not the passphrase of this backup")
		refused(t, "the passphrase is wrong", wrong...)
		refused(t, "no such round", cloud.restore("--data-dir", dir, "--round", "0123456789ab-1")...)
		refused(t, "choose a later time", cloud.restore("--data-dir", dir, "--round", "2h ago")...)
		refused(t, "--cluster-init", cloud.restore("--data-dir", dir, "--node", "b", "--join", ports.Reserve(t))...)
		refused(t, "is not empty", cloud.restore("--data-dir", dir, "--drive", "path="+filepath.Dir(file(t, "mine")))...)
		if _, err := os.Stat(dir); err == nil {
			t.Error("a rejected restore has created its data directory")
		}
		refused(t, "has files of a store", cloud.restore("--data-dir", original.dir)...)
		refused(t, "can store only", cloud.restore("--data-dir", dir, "--reserve", "1000TiB")...)
	})

	t.Run("an interrupted restore does not start and can be repeated", func(t *testing.T) {
		cfg := offsiteConfig(t.TempDir())
		cloud.deny.Store(new(func(r *http.Request) bool { // while the metadata is loaded
			_, err := os.Stat(filepath.Join(cfg.DataDir, "drives.json"))
			return err == nil && strings.Contains(r.URL.Path, "/rows/")
		}))
		refused(t, "lacks a permission", cloud.restore("--data-dir", cfg.DataDir)...)
		wantNoStart(t, cfg)
		cloud.deny.Store(nil)

		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		cloud.deny.Store(new(func(r *http.Request) bool { // in the last step
			if r.Method == http.MethodPut {
				interrupt()
			}
			return r.Method == http.MethodPut
		}))
		if code, out, _ := clitest.Run(ctx, deps(), cloud.restore("--data-dir", cfg.DataDir)...); code == cli.ExitOK {
			t.Fatalf("an interrupted restore has succeeded: %s", out)
		}
		wantNoStart(t, cfg)
		cloud.deny.Store(nil)
		cairn(t, cloud.restore("--data-dir", cfg.DataDir)...)
		restored := startOffsiteStore(t, cfg)
		wantObjects(t, restored.s3, want)
		wantText(t, restored.cairn("confirm", "--plan"), "off-site backup") // nothing else waits in this store
	})

	t.Run("an unused store makes way after it has got its drives, but a used one does not", func(t *testing.T) {
		for _, used := range []bool{false, true} {
			cfg := offsiteConfig(t.TempDir())
			startOffsiteStore(t, cfg).Stop()
			cfg.Drives = []config.DriveSpec{{Path: t.TempDir()}, {Path: t.TempDir()}}
			unused := startOffsiteStore(t, cfg)
			wait.NoError(t, restorePatience, func() error {
				_, first := os.Stat(filepath.Join(cfg.Drives[0].Path, "drive.json"))
				_, second := os.Stat(filepath.Join(cfg.Drives[1].Path, "drive.json"))
				return errors.Join(first, second)
			})
			if used {
				unused.cairn("bucket", "create", "mine")
			}
			unused.Stop()
			command := cloud.restore("--data-dir", cfg.DataDir, "--drive", "path="+cfg.Drives[0].Path, "--drive", "path="+cfg.Drives[1].Path)
			if used {
				refused(t, "has files of a store", command...)
				wantText(t, startOffsiteStore(t, cfg).cairn("bucket", "list"), "mine")
				continue
			}
			cairn(t, command...)
			wantObjects(t, startOffsiteStore(t, cfg).s3, want)
		}
	})

	t.Run("the unused store of a package makes way for the first node of a cluster", func(t *testing.T) {
		cfg := nodeSettings(t, "x", t.TempDir())
		startOffsiteStore(t, offsiteConfig(cfg.DataDir)).Stop()
		cloud.endpoint = cloud.newEndpoint()
		cairn(t, cloud.restore("--data-dir", cfg.DataDir, "--node", "x", "--zone", "x", "--cluster-init")...)
		cfg.ClusterInit = true
		first := startOffsiteStore(t, cfg)
		second := first.join("y", "")
		wantObjects(t, second.s3, want)
		refused(t, "cairn confirm", "events", "target", "test", "hooks", "--data-dir", second.dir)
		first.cairn("confirm", "--yes")
		second.cairn("events", "target", "test", "hooks")
	})
}

func TestRestoredStoreKeepsItsTierBringsTheRestHomeAndReplicatesOnRequest(t *testing.T) {
	t.Parallel()
	cloud, cfg := newProvider(t), offsiteConfig(t.TempDir())
	cfg.Accounts = []config.Account{{Name: "lab", ID: config.AccountID("lab"), AccessKey: "LABACCESSKEY", SecretKey: "the-secret-of-the-lab"}}
	original := startOffsiteStore(t, cfg)
	original.fill()
	cloud.backUp(original)
	_, err := cloud.s3.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: new("photos"), ObjectLockEnabledForBucket: new(true)})
	testkit.Must(t, err)
	original.cairn("replication", "add", "photos", "cloud")
	cloud.cairn("site", "add", "original", "--endpoint", original.url, "--no-tls", "--access-key", original.root.AccessKey,
		"--secret-key-file", file(t, original.root.SecretKey))
	cloud.cairn("replication", "add", "photos", "original")
	original.cairn("replication", "home", "photos", "--here", "--yes")
	original.cairn("media", "STANDARD_IA=cloud/acme-cold", "--passphrase", cloud.passphrase, "--yes")
	wait.Until(t, restorePatience, "a pack in the tier", func() bool {
		packs, err := cloud.s3.ListObjectsV2(t.Context(), &s3.ListObjectsV2Input{Bucket: new("acme-cold"), Prefix: new("data/")})
		return err == nil && len(packs.Contents) > 0
	})
	want := describe(t, original.s3)
	original.cairn("backup", "start", "--wait")
	before, err := original.Status(t.Context())
	testkit.Must(t, err)
	original.Stop()

	cfg = offsiteConfig(t.TempDir())
	out := cairn(t, cloud.restore("--data-dir", cfg.DataDir)...)
	wantText(t, out, "This store is independent")
	wantText(t, out, "secret key of site cloud")
	accounts := filepath.Join(cfg.DataDir, "restored-accounts.yaml")
	cairn(t, "credentials", "--data-dir", cfg.DataDir, "--config", accounts)
	text, err := os.ReadFile(accounts)
	testkit.Must(t, err)
	wantText(t, string(text), "the-secret-of-the-lab")
	restored := startOffsiteStore(t, cfg)
	if after, err := restored.Status(t.Context()); err != nil || after.StoreID == before.StoreID {
		t.Errorf("the store has the ID %s (%v), want a new one", after.StoreID, err)
	}
	wait.Until(t, restorePatience, "all data at home that belongs there, before the confirmation", func() bool {
		now, err := restored.Status(t.Context())
		return err == nil && (now.OffsiteMoves == nil || now.OffsiteMoves.HomeBytes == 0)
	})
	wantObjects(t, restored.s3, want)
	restored.put("later", 5000, nil)
	cloud.registerAgain(restored)
	restored.awaitStatus("contacts no site")
	if _, err := cloud.s3.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: new("photos"), Key: new("later")}); err == nil {
		t.Error("the store has replicated before its confirmation")
	}
	wantText(t, restored.cairn("confirm", "--yes"), "photos to cloud/photos")
	var reads atomic.Int64
	cloud.deny.Store(new(func(r *http.Request) bool {
		if strings.HasPrefix(r.URL.Path, "/acme-backup/data/") {
			reads.Add(1)
		}
		return false
	}))
	wait.Until(t, restorePatience, "reads without the backup", func() bool {
		reads.Store(0)
		describe(t, restored.s3)
		return reads.Load() == 0
	})
	wait.NoError(t, restorePatience, func() error {
		_, err := cloud.s3.HeadObject(t.Context(), &s3.HeadObjectInput{Bucket: new("photos"), Key: new("later")})
		return err
	})
}

func TestRestoredStoreDoesNotLeadClientsToItsRunningOriginal(t *testing.T) {
	t.Parallel()
	cloud, original := newProvider(t), startOffsiteStore(t, offsiteConfig(t.TempDir()))
	original.cairn("public-url", original.url)
	cloud.backUp(original)
	cfg := offsiteConfig(t.TempDir())
	cairn(t, cloud.restore("--data-dir", cfg.DataDir)...)
	restored := startOffsiteStore(t, cfg)
	wantText(t, restored.cairn("credentials"), "AWS_ENDPOINT_URL="+restored.url)
}

func TestStartOfABackupWritesOneRound(t *testing.T) {
	t.Parallel()
	_, original, _ := startWithBackup(t)
	var lists []status.BucketRounds
	testkit.Must(t, json.Unmarshal([]byte(original.cairn("backup", "list", "--json")), &lists))
	if len(lists[0].Rounds) != 1 {
		t.Errorf("the rounds are %+v", lists[0].Rounds)
	}
}

func TestTwoStoresCannotBackUpToEachOther(t *testing.T) {
	t.Parallel()
	cloud, original := newProvider(t), startOffsiteStore(t, offsiteConfig(t.TempDir()))
	cloud.backUp(original)
	cloud.cairn("site", "add", "original", "--kind", "s3", "--endpoint", original.url, "--no-tls",
		"--access-key", original.root.AccessKey, "--secret-key-file", file(t, original.root.SecretKey))
	refused(t, "each backup would contain the other", "backup", "start", "original/mutual", "--data-dir", cloud.dir)
}

func TestBackupOfAnEmptyReplacementIsNotRestoredByDefault(t *testing.T) {
	t.Parallel()
	cloud, original, _ := startWithBackup(t)
	original.Stop()
	time.Sleep(time.Second) // listings have whole seconds
	replacement := startOffsiteStore(t, offsiteConfig(t.TempDir()))
	cloud.backUp(replacement)
	replacement.awaitStatus("has shrunk to less than half")
	refused(t, "choose one with --round", cloud.restore("--data-dir", t.TempDir())...)
	now, err := replacement.Status(t.Context())
	testkit.Must(t, err)
	replacement.cairn("backup", "forget", now.Offsite[0].Others[0].Writer, "--yes")
	replacement.cairn("backup", "start", "--wait")
	refused(t, "choose one with --round", cloud.restore("--data-dir", t.TempDir())...)
}

func TestDrillServesReadsAndChangesNothing(t *testing.T) {
	t.Parallel()
	cloud := newProvider(t)
	original := startOffsiteStore(t, offsiteConfig(t.TempDir()))
	original.fill()
	messages := original.addTarget()
	original.cairn("public-url", original.url)
	cloud.backUp(original)
	want := describe(t, original.s3)
	original.Stop() // so that all later requests are the drill's
	writes, sent := cloud.writes.Load(), messages.Load()
	check := func(c *s3.Client, dir string) {
		t.Helper()
		wantObjects(t, c, want)
		if _, err := c.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: new("photos"), Key: new("parts")}); err == nil {
			t.Error("a drill has accepted a delete")
		}
		if _, out, _ := clitest.Run(t.Context(), deps(), "status", "--data-dir", dir); !strings.Contains(out, "is a drill") ||
			strings.Contains(out, "cairn confirm") || strings.Contains(out, "failover") {
			t.Errorf("the status of a drill is\n%s", out)
		}
		wantText(t, cairn(t, "credentials", "--data-dir", dir), *c.Options().BaseEndpoint)
		refused(t, "drill", "confirm", "--yes", "--data-dir", dir)
		refused(t, "drill", "events", "target", "test", "hooks", "--data-dir", dir)
	}
	drill := func(more ...string) (dir string) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var out, errOut testkit.LogBuffer
		d, code := deps(), make(chan int, 1)
		d.Stdout, d.Stderr = &out, &errOut
		go func() { code <- cli.Run(ctx, cloud.restore(append(more, "--read-only", "--json")...), d) }()
		var served struct {
			Endpoint string `json:"endpoint"`
			DataDir  string `json:"data_dir"`
		}
		wait.Until(t, restorePatience, "the drill's address",
			func() bool { return len(code) > 0 || json.Unmarshal([]byte(out.String()), &served) == nil })
		if served.Endpoint == "" {
			t.Fatalf("the drill has ended: %s", errOut.String())
		}
		var root struct {
			AccessKey string `json:"access_key"`
			SecretKey string `json:"secret_key"`
		}
		testkit.Must(t, json.Unmarshal([]byte(cairn(t, "credentials", "--data-dir", served.DataDir, "--json")), &root))
		wantNoAccess(t, served.Endpoint, original.root)
		check(sdktest.NewClient(served.Endpoint, root.AccessKey, root.SecretKey), served.DataDir)
		stop()
		if got := <-code; got != cli.ExitOK {
			t.Errorf("exit code %d, want 0: %s", got, errOut.String())
		}
		return served.DataDir
	}
	if _, err := os.Stat(drill()); err == nil {
		t.Error("the temporary directory of the drill is still there")
	}
	configured := file(t, "root-access-key: DRILLROOT\nroot-secret-key: the-secret-of-the-drill\n")
	later := startOffsiteStore(t, offsiteConfig(drill("--data-dir", t.TempDir(), "--config", configured)))
	if later.root.AccessKey != "DRILLROOT" {
		t.Errorf("the drill has the root key %s, want the configured one", later.root.AccessKey)
	}
	check(later.s3, later.dir)
	later.Stop()
	if cloud.writes.Load() != writes || messages.Load() != sent {
		t.Errorf("the drills have sent %d writes and %d messages, want none", cloud.writes.Load()-writes, messages.Load()-sent)
	}
}
