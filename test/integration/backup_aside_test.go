//go:build integration

package integration

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"cairn/server/core"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/tier"
)

// metadataFiles returns the paths of the files of all states and logs below a directory, by their inodes.
func (w *backupWorld) metadataFiles(dir string) map[vfsx.FileID]string {
	w.t.Helper()
	files := map[vfsx.FileID]string{}
	names, err := w.fs.List(dir)
	if err != nil {
		w.t.Fatal(err)
	}
	for _, name := range names {
		path := filepath.Join(dir, name)
		info, err := w.fs.Stat(path)
		if err == nil && info.IsDir() {
			maps.Copy(files, w.metadataFiles(path))
		} else if id, err := w.fs.StatID(path); err == nil && name != "LOCK" && (strings.Contains(dir, "state") || strings.Contains(dir, "raftlog")) {
			files[id] = path
		}
	}
	return files
}

// TestRestoreDeletesNoMetadata loses one table of each state. A start then replaces the states with empty ones, so the
// restore needs no --replace. The other tables and the logs are still the only copy of what is newer than the backup.
func TestRestoreDeletesNoMetadata(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		w.put("before", []byte("in the backup"))
		w.backup("/backup", false)
		w.put("after", []byte("only in the metadata"))
		w.close()
		for _, dir := range w.drives() {
			files := slices.Sorted(maps.Values(w.metadataFiles(filepath.Join(dir, "state"))))
			table := slices.IndexFunc(files, func(name string) bool { return strings.HasSuffix(name, ".sst") })
			if err := w.fs.Remove(files[table]); err != nil {
				t.Fatal(err)
			}
		}
		if c, err := harness.Open(t.Context(), w.options(w.fs)); err == nil {
			t.Fatal("the store starts without its metadata", c.Close())
		}
		before := w.metadataFiles("/data")
		for _, replace := range []bool{false, true} { // within one second, so both use the same entry
			if err := w.restore(w.fs, "/backup", replace); err != nil {
				t.Fatal(err)
			}
		}
		after := w.metadataFiles("/data")
		for id, path := range before {
			if !strings.Contains(after[id], aside.Prefix) {
				t.Errorf("%s is now %q, want it set aside", path, after[id])
			}
		}
		w.open()
		w.want("before", []byte("in the backup"))
		w.close()
	})
}

// TestAbsentDrivesDoNotUndoTheRestoreOfAnOldBackup restores a backup from before eras. Drives that were away must not
// return with the replaced metadata.
func TestAbsentDrivesDoNotUndoTheRestoreOfAnOldBackup(t *testing.T) {
	tier.Integration(t)
	for _, away := range []bool{true, false} {
		t.Run(fmt.Sprintf("away %t", away), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				old := &harness.OldStore{Format: topology.Format2}
				w := &backupWorld{t: t, fs: memfs.New(), tune: old.Tune}
				w.open()
				w.put("doc", []byte("in the backup"))
				w.backup("/backup", false)
				w.put("doc", []byte("before the loss"))
				var voters []string
				for _, d := range w.c.Controller.DriveStatus() {
					if away &&
						slices.ContainsFunc(w.c.Controller.Topology().Groups[topology.SystemGroup].Replicas,
							func(r topology.Replica) bool { return r.Drive == d.Drive.ID }) {
						voters = append(voters, d.Path)
					}
				}
				w.close()
				for _, dir := range voters {
					w.rename(dir, dir+"-away")
				}
				if err := w.restore(w.fs, "/backup", true); err != nil {
					t.Fatal(err)
				}
				w.open()
				if got := w.c.Controller.Topology().Format; got != topology.FormatOldest {
					t.Fatalf("the store has format %d, want the restore to have converted it", got)
				}
				w.put("doc", []byte("after the restore"))
				w.close()
				for _, dir := range voters {
					w.rename(dir+"-away", dir)
				}
				w.open()
				time.Sleep(10 * time.Second)
				for _, dir := range voters {
					testkit.Must(t, w.c.Recovery.Rejoin(t.Context(), "", dir))
				}
				time.Sleep(10 * time.Second)
				w.want("doc", []byte("after the restore"))
				w.close()
				for _, dir := range voters {
					if entries, err := aside.List(w.fs, dir); len(entries) != 1 || entries[0].Reason != aside.Outdated {
						t.Errorf("%s has set aside %v (%v), want the metadata from before the restore", dir, entries, err)
					}
				}
			})
		})
	}
}

func TestAbandonedRestoreDoesNotReplaceALaterRecovery(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		w.backup("/backup", true)
		w.close()
		other := w.fs.KillClone()
		testkit.Must(t, w.restore(other, "/backup", true))
		restored := w.drives()[:4]
		for _, dir := range restored {
			testkit.Must(t, w.fs.RemoveTree(dir))
		}
		time.Sleep(time.Minute)
		plan, err := core.RecoverStopped(t.Context(), w.settings(), core.Env{FS: w.fs}, "", nil, true)
		testkit.Must(t, err)
		_, err = core.RecoverStopped(t.Context(), w.settings(), core.Env{FS: w.fs}, "", plan.Lost, false)
		testkit.Must(t, err)
		w.open()
		w.put("doc", []byte("after the recovery"))
		for _, dir := range restored {
			_, err := vfs.Clone(other, w.fs, dir, dir, vfs.CloneSync)
			testkit.Must(t, err)
		}
		time.Sleep(time.Minute)
		w.want("doc", []byte("after the recovery"))
		w.close()
		testkit.Must(t, vfs.CopyAcrossFS(other, "/data/restore.json", w.fs, "/data/restore.json"))
		w.open()
		time.Sleep(time.Minute)
		if plan, err := w.c.Recovery.Plan(t.Context(), ""); err != nil || len(plan.Generations) != 2 || len(plan.Generations[1].Rejoin) == 0 {
			t.Errorf("the plan is %+v (%v), want the restored drives to wait", plan, err)
		}
		w.want("doc", []byte("after the recovery"))
		w.close()
	})
}

func TestDriveThatWasRestoredElsewhereDoesNotReplaceTheStore(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		w.backup("/backup", true)
		w.close()
		other, restored := w.fs.KillClone(), w.drives()[0]
		testkit.Must(t, w.restore(other, "/backup", true))
		testkit.Must(t, w.fs.RemoveTree(restored))
		w.open()
		w.put("doc", []byte("after the backup"))
		w.close()
		_, err := vfs.Clone(other, w.fs, restored, restored, vfs.CloneSync)
		testkit.Must(t, err)
		starting, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := harness.Open(starting, w.options(w.fs)); err == nil || !strings.Contains(err.Error(), "cairn recover") {
			t.Fatalf("the start returns %v, want a refusal", err)
		}
		plan, err := core.RecoverStopped(t.Context(), w.settings(), core.Env{FS: w.fs}, "00000000", nil, true)
		testkit.Must(t, err)
		_, err = core.RecoverStopped(t.Context(), w.settings(), core.Env{FS: w.fs}, plan.From, plan.Lost, false)
		testkit.Must(t, err)
		w.open()
		w.want("doc", []byte("after the backup"))
		w.close()
	})
}
