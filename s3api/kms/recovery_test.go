package kms_test

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/kms"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio/crypt"
	"cairn/storage/codec/seal"
)

// restored contains the rows of a backup, as 'cairn restore metadata' writes them.
type restored struct {
	*meta
	keepMS int64
}

type restoredReader struct {
	sysstate.Reader
	keepMS int64
}

func (r restoredReader) Store() (*metapb.SysStore, error) {
	st, err := r.Reader.Store()
	if err == nil {
		st.KeepBeforeMs = r.keepMS
	}
	return st, err
}

func (m *restored) Configuration(ctx context.Context, fn func(sysstate.Reader) error) error {
	return m.meta.Configuration(ctx, func(r sysstate.Reader) error { return fn(restoredReader{r, m.keepMS}) })
}

func (m *restored) System(ctx context.Context, fn func(sysstate.Reader) error) error {
	return m.meta.System(ctx, func(r sysstate.Reader) error { return fn(restoredReader{r, m.keepMS}) })
}

// drive contains the file RecoveryFileName of a drive.
type drive struct{ file []byte }

func (d *drive) keep(b *bench, s *kms.Service) {
	b.Helper()
	spares, err := s.RecoveryKeys(b.Context())
	b.ok(err)
	if spares == nil {
		return
	}
	d.file, err = spares.File(d.file)
	b.ok(err)
	again, err := spares.File(d.file)
	b.ok(err)
	if string(again) != string(d.file) {
		b.Errorf("the file changes each time it is written:\n%s\n%s", d.file, again)
	}
}

func (d *drive) has(b *bench, what string, want bool, keys ...*crypt.RecoveryKey) {
	b.Helper()
	found, err := kms.OpenRecoveryFile(d.file, slices.Concat(b.root, b.own))
	b.ok(err)
	for _, k := range keys {
		if got := slices.Contains(found.Find(k.Name), k.By); got != want {
			b.Errorf("%s: the drive has the key: %t", what, got)
		}
	}
}

func id(arn string) string { return arn[strings.LastIndex(arn, "/")+1:] }

func (b *bench) spare(s *kms.Service, name string) *crypt.RecoveryKey {
	b.Helper()
	k, err := s.RecoveryKey(b.Context(), name)
	b.ok(err)
	return k
}

// TestDrivesKnowMore restores metadata of different ages. The drives must lose no key before 'cairn salvage release',
// and must drop all unneeded keys after it.
func TestDrivesKnowMore(t *testing.T) {
	b := newBench(t)
	s, d := b.gateway(), &drive{}
	empty := b.m.Rows()
	mine := b.key(s)
	first := []*crypt.RecoveryKey{b.spare(s, ""), b.spare(s, mine)}
	backup := b.m.Rows()
	_, err := s.Rotate(t.Context(), id(mine))
	b.ok(err)
	newer := []*crypt.RecoveryKey{b.spare(s, mine), b.spare(s, b.key(s))}
	d.keep(b, s)
	d.has(b, "at first", true, append(first, newer...)...)

	for name, rows := range map[string]map[string]*metapb.SysIdentity{"with the keys of before": backup, "without any key": empty} {
		t.Run(name, func(t *testing.T) {
			b, d := &bench{T: t, now: b.now, own: b.own}, &drive{d.file}
			m := &restored{meta: newBench(t).m, keepMS: 1000}
			for key, row := range rows {
				_, err := m.Sys(t.Context(), &metapb.SysCommand{Op: &metapb.SysCommand_ChangeIdentities{ChangeIdentities: &metapb.ChangeIdentitiesOp{
					Changes: []*metapb.IdentityChange{{Key: key, Change: metapb.IdentityChange_PUT, Value: row.Value}},
				}}})
				b.ok(err)
			}
			b.m = m.meta
			s := kms.New(kms.Config{Meta: m, Now: func() time.Time { return b.now }, Seal: func() ([]seal.Key, error) { return b.own, nil }, Kept: func() [][]byte { return [][]byte{d.file} }})
			d.keep(b, s)
			d.has(b, "after the restore", true, append(first, newer...)...)
			if _, ok := rows["kms/k/"+id(mine)]; ok { // the next version gets the number of the lost one
				_, err := s.Rotate(t.Context(), id(mine))
				b.ok(err)
			}
			now := []*crypt.RecoveryKey{b.spare(s, ""), b.spare(s, b.key(s))}
			if now[0].By != first[0].By {
				t.Error("the store made another ring key, though the drives have its own")
			}
			for range 2 {
				d.keep(b, s)
				d.has(b, "with new keys", true, append(append(now, first...), newer...)...)
			}
			m.keepMS = 0
			d.keep(b, s)
			d.has(b, "after the release", true, now...)
			d.has(b, "after the release", false, newer...)
		})
	}
}

// TestForgottenKeyStays makes the metadata lose keys without a restore, as an old copy of the system group does. Only a
// deletion removes a key from the drives.
func TestForgottenKeyStays(t *testing.T) {
	b := newBench(t)
	s, d := b.gateway(), &drive{}
	lost, deleted := b.key(s), b.key(s)
	keys := []*crypt.RecoveryKey{b.spare(s, lost), b.spare(s, deleted)}
	d.keep(b, s)
	b.m.Damage("kms/k/"+id(lost), []byte("damaged"))
	d.keep(b, s)
	d.has(b, "with a damaged row", true, keys...)
	b.m.Damage("kms/k/"+id(lost), b.m.Rows()["kms/k/"+id(deleted)].Value) // does not open as a key with this ID
	_, err := s.ScheduleDeletion(t.Context(), id(deleted), 7)
	b.ok(err)
	b.now = b.now.Add(8 * 24 * time.Hour)
	_, err = s.Tend(t.Context())
	b.ok(err)
	d.keep(b, s)
	d.has(b, "after another was deleted", true, keys[0])
	d.has(b, "after it was deleted", false, keys[1])
}

// TestOlderThanTheSealKey restores metadata from before the operator replaced the seal key and deleted the old one.
func TestOlderThanTheSealKey(t *testing.T) {
	o := newOldBackup(t)
	s := kms.New(kms.Config{Meta: o.rows, Seal: func() ([]seal.Key, error) { return o.own, nil }, Root: func() ([]seal.Key, error) { return o.root, nil }, Kept: func() [][]byte { return [][]byte{nil, []byte("{}"), o.drive.file} }})
	o.drive.keep(o.bench, s)
	if got := o.spare(s, o.arn); *got != *o.before {
		t.Error("another key")
	}
	o.drive.has(o.bench, "after the restore", true, o.before)

	o.root = []seal.Key{{9}} // no drive has the keys for this one
	kept := 0
	s = o.node(o.rows, func() { kept++ })
	for range 100 {
		if err := o.request(s); !kms.Is(err, kms.KeyUnavailable) {
			t.Fatal(err)
		}
	}
	if kept != 1 {
		t.Errorf("100 requests read the drives %d times", kept)
	}
}

// TestNodeWithoutTheSealKey starts a node without the operator's seal key right after this key came into use. The
// drives still have the keys as the store's own seal key sealed them. The node must neither use them nor seal the keys
// with the store's own key again.
func TestNodeWithoutTheSealKey(t *testing.T) {
	b := newBench(t)
	s, d := b.gateway(), &drive{}
	mine := b.key(s)
	d.keep(b, s)
	b.root = []seal.Key{{8}}
	b.ok(s.RotateSeal(t.Context()))
	rows := b.m.Rows()
	s = kms.New(kms.Config{Meta: b.m, Seal: func() ([]seal.Key, error) { return b.own, nil }, Kept: func() [][]byte { return [][]byte{d.file} }})
	if _, err := s.RecoveryKey(t.Context(), mine); !kms.Is(err, kms.KeyUnavailable) {
		t.Errorf("without the seal key: %v", err)
	}
	if now := b.m.Rows(); string(now["kms/ring"].Value) != string(rows["kms/ring"].Value) {
		t.Error("the keys are sealed with another key")
	}
}

// TestSparesOfLaterRelease: a file that only a later cairn version can read is not changed.
func TestSparesOfLaterRelease(t *testing.T) {
	b := newBench(t)
	s := b.gateway()
	b.key(s)
	spares, err := s.RecoveryKeys(t.Context())
	b.ok(err)
	text, err := json.Marshal(map[string]int{"format": 99})
	b.ok(err)
	if _, err := spares.File(text); !errs.Is(err, errs.NotImplemented) {
		t.Error(err)
	}
}
