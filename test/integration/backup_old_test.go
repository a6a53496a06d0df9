//go:build integration

package integration

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/meta/rangestate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/config"
	"cairn/server/core"
	"cairn/server/recovery/backup"
	"cairn/storage"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/harness"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/seed"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

type backupSource struct{ c *core.Core }

func (s backupSource) BackupKey(ctx context.Context) (backup.Key, error) { return s.c.BackupKey(ctx) }

func (s backupSource) Rows(ctx context.Context, from *backup.Pos, w io.Writer) (backup.Answer, error) {
	return s.c.BackupRows(ctx, from, w, func() {})
}

func (s *store) backUp() backup.Folder {
	s.Helper()
	to := backup.Folder{FS: s.fs, Path: fmt.Sprint("/backup-", time.Now().Unix())}
	if _, err := backup.Write(s.Context(), backupSource{s.Core}, to, backup.Options{Now: time.Now}); err != nil {
		s.Fatal(err)
	}
	return to
}

// loseAndRestore removes all metadata from the stopped store, and restores the backup.
func (s *store) loseAndRestore(from backup.Folder) {
	s.Helper()
	cfg := config.Default()
	cfg.DataDir, cfg.Zones, cfg.DrivesPerZone, cfg.Reserve = "/data", s.zones, s.drives, 1
	list, err := cfg.DriveList()
	if err != nil {
		s.Fatal(err)
	}
	for _, d := range list {
		for _, name := range []string{"raftlog", "state"} {
			if err := s.fs.RemoveAll(filepath.Join(d.Path, name)); err != nil {
				s.Fatal(err)
			}
		}
		if err := vfsx.SyncDir(s.fs, d.Path); err != nil {
			s.Fatal(err)
		}
	}
	b, err := backup.Open(s.Context(), from)
	if err != nil {
		s.Fatal(err)
	}
	got, err := core.RestoreMetadata(s.Context(), cfg, core.Env{FS: s.fs}, b, backup.RestoreOptions{}, nil)
	if err != nil {
		s.Fatal(err)
	}
	s.Logf("restored: %+v", got)
}

func (s *store) readable() (ok int, example string) {
	for key, want := range s.want {
		got, err := s.b.Get(s.Context(), key)
		if err == nil && string(got) == string(want) {
			ok++
		} else {
			example = fmt.Sprintf("%s: %v", key, err)
		}
	}
	return ok, example
}

// wantRestored waits until restored objects refer to the data on the drives, and reads all of them.
func (s *store) wantRestored() {
	s.Helper()
	wait.Until(s.T, time.Hour, "the drives were searched", func() bool { return s.Controller.Topology().Relink == 0 })
	if ok, example := s.readable(); ok < len(s.want) {
		s.Errorf("%d of %d objects that nobody touched cannot be read: %s", len(s.want)-ok, len(s.want), example)
	}
}

// TestBackupBeforeGrowing changes no object between the backup and the loss, but adds drives, on which all data was
// rewritten.
func TestBackupBeforeGrowing(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := smallStore(t, true)
		s.fill()
		from := s.backUp()
		s.reopen(3, 2, true)
		time.Sleep(10 * time.Minute)
		s.lifted()
		time.Sleep(2 * time.Minute) // the old chunks are removed
		s.waitCollected()
		s.close()
		s.loseAndRestore(from)
		s.open(true)
		s.wantRestored()
		time.Sleep(time.Hour) // what was linked stays
		s.wantRestored()
		s.wantAll()
	})
}

// biggerStore returns a store with three zones of two drives each that can be restored.
func biggerStore(t *testing.T, workers bool) *store {
	s := &store{T: t, fs: memfs.New(), rnd: rand.New(rand.NewPCG(seed.Of(t), 0)), want: map[string][]byte{}, day: aDay, zones: 3, drives: 2}
	s.open(workers)
	t.Cleanup(func() { s.close() })
	return s
}

// putParts stores a multipart object.
func (s *store) putParts(key string, sizes ...int) {
	s.Helper()
	up, parts, data := s.upload(key, sizes...)
	if _, err := s.Objects.CompleteUpload(s.Context(), harness.Account, &objects.CompleteInput{Bucket: "bucket", Key: storage.Key(key), UploadID: up.ID, Parts: parts}); err != nil {
		s.Fatal(err)
	}
	s.want[key] = data
}

// encryptAll encrypts everything in a bucket, in place, and waits until the old chunks are gone.
func (s *store) encryptAll() {
	s.Helper()
	s.encryptRows()
	s.waitCollected()
}

// encryptRows is encryptAll, but does not wait for drives that are down.
func (s *store) encryptRows() {
	s.Helper()
	if harness.Encrypted() {
		s.Fatal("the objects are encrypted already, want a test that calls harness.Unencrypted")
	}
	if _, err := s.EncryptAll(s.Context(), "bucket", false); err != nil {
		s.Fatal(err)
	}
	wait.Until(s.T, time.Hour, "everything is encrypted", func() bool {
		for key := range s.want {
			if s.row(key).GetAttributes().GetEncryption() == nil {
				return false
			}
		}
		return true
	})
	time.Sleep(2 * time.Minute) // the old chunks are removed
}

// restoreOf removes all metadata and restores a backup.
func (s *store) restoreOf(from backup.Folder) {
	s.Helper()
	s.close()
	s.loseAndRestore(from)
	s.open(true)
	s.wantRestored()
}

// TestBackupBeforeEncryption encrypts all objects in place after the backup. So their restored rows contain neither
// their chunks nor their keys.
func TestBackupBeforeEncryption(t *testing.T) {
	tier.Integration(t)
	harness.Unencrypted(t)
	bubble.Test(t, func(t *testing.T) {
		s := biggerStore(t, true)
		s.fill()
		s.putIn("archived", storage.Glacier, prose(s.rnd, 400_000))
		s.putParts("parts", 5<<20, 5<<20+1, 70_000)
		from := s.backUp()
		s.encryptAll()
		archived := s.want["archived"]
		delete(s.want, "archived") // it has to be restored from the archive first
		s.restoreOf(from)
		s.restoreOf(from) // and once more
		for key := range s.want {
			if row := s.row(key); row.Size > storage.InlineBytesMax && row.GetData().GetUploadSeq() == 0 && row.GetAttributes().GetEncryption() == nil {
				t.Errorf("%s is encrypted, and does not say so", key)
			}
		}
		s.want["archived"] = archived
		s.restoreAll()
		time.Sleep(time.Hour) // what was linked stays
		s.wantAll()
		s.wantClean()
	})
}

// TestBackupWithOtherDataKeys encrypts the objects twice, each time with other keys: in the store that is restored, and
// in a copy of its drives, from which the backup comes.
func TestBackupWithOtherDataKeys(t *testing.T) {
	tier.Integration(t)
	harness.Unencrypted(t)
	bubble.Test(t, func(t *testing.T) {
		s := biggerStore(t, true)
		s.fill()
		s.putParts("parts", 5<<20, 5<<20+1, 70_000)
		s.close()
		image := s.fs.CrashClone(1)
		s.open(true)
		s.encryptAll()
		from := s.backUp()
		s.close()
		backup := s.fs
		s.fs = image
		s.copyDir(backup, from.Path)
		from.FS = s.fs
		s.open(true)
		s.encryptAll()
		s.restoreOf(from)
		time.Sleep(time.Hour) // what was linked stays
		s.wantAll()
		s.wantClean()
	})
}

// partClasses returns the storage classes whose placement groups contain the parts of an object.
func (s *store) partClasses(key string) (out []storage.StorageClass) {
	s.Helper()
	b, err := s.Objects.HeadBucket(s.Context(), harness.Account, "bucket")
	if err != nil {
		s.Fatal(err)
	}
	row := s.row(key)
	err = s.Meta.Read(s.Context(), b.ID, storage.Key(key), func(v rangestate.Reader) error {
		segs, err := v.Segments(b.ID, storage.Key(key), row, 0, int64(row.Size), 1<<20)
		out = nil
		for _, seg := range segs {
			out = append(out, s.Controller.Topology().PGs[storage.PGID(seg.Chunks[0].Pg)].Class)
		}
		return err
	})
	if err != nil {
		s.Fatal(err)
	}
	return out
}

// TestBackupBeforeMoves has lifecycle rules that moved objects to other storage classes after the backup. Some of these
// classes compress data. Of one object, only a part was moved, and another object was replaced.
func TestBackupBeforeMoves(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := biggerStore(t, true)
		s.fill()
		text := map[string][]byte{"text/small": prose(s.rnd, 5000), "text/one": prose(s.rnd, 400_000), "text/pieces": prose(s.rnd, 40<<20)}
		for key, p := range text {
			s.putIn(key, storage.Standard, p)
		}
		s.putParts("parts/all", 5<<20, 5<<20+1, 70_000)
		s.putParts("partly", 5<<20, 5<<20+1, 70_000)
		s.put("replaced", 300_000)
		from := s.backUp()
		s.put("replaced", 300_000)
		s.rules(moving("text/", 1, storage.Glacier), moving("shape/", 1, storage.GlacierIR), moving("parts/", 1, storage.DeepArchive))
		time.Sleep(4 * aDay)
		s.waitClass(storage.Glacier, "text/pieces")
		s.waitClass(storage.DeepArchive, "parts/all")
		s.waitClass(storage.GlacierIR, "shape/9")
		if s.packed("text/pieces") < 2 {
			t.Error("the large text is not compressed in several chunks")
		}
		s.reopen(3, 2, false)
		s.rules(moving("partly", 1, storage.Glacier))
		wait.NoError(t, 4*aDay, func() error {
			if _, _, err := s.Lifecycle.Step(s.Context()); err != nil {
				t.Fatal(err)
			}
			if c := s.partClasses("partly"); c[0] == c[2] {
				return fmt.Errorf("the parts are in %v", c)
			}
			return nil
		})
		s.step(s.Garbage)
		delete(s.want, "replaced")
		s.restoreOf(from)
		if p, err := s.b.Get(t.Context(), "replaced"); err == nil {
			t.Errorf("an object whose data is gone has %d bytes", len(p))
		}
		if c := s.partClasses("partly"); c[0] == c[2] {
			t.Errorf("the parts lie in %v", c)
		}
		time.Sleep(time.Hour)
		s.restoreOf(from)
		s.del("replaced")
		s.wantClean()
	})
}

// TestBackupBeforeEverything has a store that has grown since the backup, has encrypted all objects, and has moved them
// to an archive that compresses them.
func TestBackupBeforeEverything(t *testing.T) {
	tier.Integration(t)
	harness.Unencrypted(t)
	bubble.Test(t, func(t *testing.T) {
		s := smallStore(t, true)
		s.fill()
		s.putIn("text", storage.Standard, prose(s.rnd, 20<<20))
		s.put("large", 2*storage.ChunkBytesMax+100_000)
		s.putParts("parts", 5<<20, 5<<20+1, 70_000)
		versions := s.putVersions("locked")
		from := s.backUp()
		s.reopen(3, 2, true)
		time.Sleep(10 * time.Minute)
		s.lifted()
		grown := s.backUp()
		s.restoreOf(from)
		s.wantVersions("locked", versions)
		s.encryptAll()
		s.rules(moving("", 1, storage.Glacier))
		s.days(10)
		s.waitClass(storage.Glacier, "text", "large")
		time.Sleep(2 * time.Minute) // the old chunks are removed
		s.waitCollected()
		s.relinkHeld = 2 // there are objects of more chunks: they need several passes
		for _, b := range []backup.Folder{grown, from, grown} {
			s.restoreOf(b)
			s.wantVersions("locked", versions)
		}
		time.Sleep(time.Hour) // what was linked stays
		s.wantAll()
		s.wantClean()
	})
}

// TestBackupBeforeMovesOfOtherKeys moves objects to an archive that are encrypted with keys of their users, one of them
// with a key that the store does not have.
func TestBackupBeforeMovesOfOtherKeys(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := biggerStore(t, true)
		bucketKey, customer := true, &objects.CustomerKey{1}
		inputs := map[string]*objects.EncryptionInput{
			"kms": {Mode: metapb.Encryption_SSE_KMS}, "bucket key": {Mode: metapb.Encryption_SSE_KMS, BucketKey: &bucketKey}, "client": {Mode: metapb.Encryption_SSE_C, Customer: customer},
		}
		want := map[storage.Key][]byte{}
		for name, in := range inputs {
			for _, n := range []int{400_000, 2*storage.ChunkBytesMax + 100_000} {
				key := storage.Key(fmt.Sprint(name, "/", n))
				want[key] = slices.Repeat(prose(s.rnd, 1<<20), n>>20+1)[:n]
				if _, err := s.Objects.PutObject(t.Context(), harness.Account, &objects.PutInput{Bucket: "bucket", Key: key, Body: harness.NewBody(want[key]), Encryption: in, Attributes: &metapb.Attributes{}}); err != nil {
					t.Fatal(err)
				}
			}
			key := storage.Key(name + "/parts")
			parts := [][]byte{prose(s.rnd, 6<<20), prose(s.rnd, 90_000)}
			upload := &objects.CreateUploadInput{Bucket: "bucket", Key: key, Encryption: in, Attributes: &metapb.Attributes{}}
			testkit.Must(t, harness.PutParts(t.Context(), s.Objects, upload, parts...))
			want[key] = slices.Concat(parts...)
		}
		s.wantClean()
		from := s.backUp()
		s.rules(moving("", 1, storage.Glacier))
		time.Sleep(4 * aDay)
		for key := range want {
			s.waitClass(storage.Glacier, string(key))
		}
		s.restoreOf(from)
		for key, data := range want {
			in := &objects.GetInput{Bucket: "bucket", Key: key}
			if strings.HasPrefix(string(key), "client") {
				in.Customer = customer
			}
			if got, err := harness.ReadObject(t.Context(), s.Objects, in); err != nil || !bytes.Equal(got, data) {
				t.Errorf("%s: %d bytes of %d, %v", key, len(got), len(data), err)
			}
		}
		s.wantClean()
	})
}

// TestReleaseAfterARestore checks a restored store with all its drives. As soon as the drives were read once, the
// search is complete, and 'cairn salvage release' works.
func TestReleaseAfterARestore(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		s := smallStore(t, true)
		s.fill()
		from := s.backUp()
		s.close()
		s.loseAndRestore(from)
		s.open(true)
		wait.Until(s.T, 30*time.Second, "the data can be released", func() bool {
			released, err := s.Relinker.ReleaseUnnamed(t.Context())
			return err == nil && released
		})
		s.wantAll()
	})
}

// TestBackupBeforeOtherDrives restores a backup from before drives were added and one or all of the old drives were
// removed. The removed drives are still mounted.
func TestBackupBeforeOtherDrives(t *testing.T) {
	tier.Integration(t)
	for name, all := range map[string]bool{"one": false, "all": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := biggerStore(t, true)
				s.fill()
				from, before := s.backUp(), s.Controller.Topology()
				s.reopen(3, 4, true)
				time.Sleep(2 * time.Minute)
				waitDrives(t, s.Core, 10*time.Minute, 12)
				old := before.SortedDrives()
				if !all {
					old = old[:1]
				}
				for _, d := range old {
					if err := s.Controller.RetireDrive(s.Context(), d.ID, true); err != nil {
						t.Fatal(err)
					}
				}
				wait.Until(s.T, 3*time.Hour, "the drives are removed", func() bool {
					now := s.Controller.Topology()
					return !slices.ContainsFunc(old, func(d topology.Drive) bool { return now.Drives[d.ID].State != topology.DriveRemoved })
				})
				time.Sleep(5 * time.Minute)
				s.restoreOf(from)
			})
		})
	}
}
