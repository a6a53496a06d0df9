package kms_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"cairn/proto/metapb"
	"cairn/s3api/kms"
	"cairn/storage/base/errs"
	"cairn/storage/chunkio/crypt"
	"cairn/storage/codec/seal"
	"cairn/test/testkit/bubble"
)

// oldBackup is a store that was restored from a backup whose seal key is gone. Only the drive has the keys.
type oldBackup struct {
	*bench
	rows   *restored
	drive  drive
	arn    string
	before *crypt.RecoveryKey // of that master key, before the backup
}

func newOldBackup(t *testing.T) *oldBackup {
	o := &oldBackup{bench: newBench(t)}
	o.root = []seal.Key{{7}}
	s := o.gateway()
	o.arn = o.key(s)
	o.before = o.spare(s, o.arn)
	backup := o.m.Rows()
	o.root = []seal.Key{{8}, {7}}
	o.ok(s.RotateSeal(t.Context()))
	o.drive.keep(o.bench, s)
	o.root = []seal.Key{{8}}
	for key, row := range backup {
		o.m.Damage(key, row.Value)
	}
	o.rows = &restored{meta: o.m, keepMS: 1000}
	return o
}

// node returns a gateway that calls reading whenever it reads the keys from the drive.
func (o *oldBackup) node(m kms.Meta, reading func()) *kms.Service {
	return kms.New(kms.Config{
		Meta: m,
		Seal: func() ([]seal.Key, error) { return o.own, nil },
		Root: func() ([]seal.Key, error) { return o.root, nil },
		Kept: func() [][]byte { reading(); return [][]byte{o.drive.file} },
	})
}

func (o *oldBackup) request(s *kms.Service) error {
	_, err := s.RecoveryKey(o.Context(), o.arn)
	return err
}

// failsOnce fails its first command, as during an election.
type failsOnce struct {
	kms.Meta
	failed bool
}

func (m *failsOnce) Sys(ctx context.Context, cmd *metapb.SysCommand) (*metapb.SysResult, error) {
	if !m.failed {
		m.failed = true
		return nil, errs.New(errs.Unavailable, "test", "", "no leader")
	}
	return m.Meta.Sys(ctx, cmd)
}

// TestNoRequestIsRefusedWhileTheDrivesHaveTheKeys covers what can happen while a node takes the keys from its drives.
func TestNoRequestIsRefusedWhileTheDrivesHaveTheKeys(t *testing.T) {
	t.Run("other requests arrive", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			o, read, searches := newOldBackup(t), make(chan struct{}), 0
			s := o.node(o.rows, func() { searches++; <-read })
			var requests sync.WaitGroup
			for range 5 {
				requests.Go(func() {
					if err := o.request(s); err != nil {
						t.Error(err)
					}
				})
			}
			synctest.Wait()
			close(read)
			requests.Wait()
			if searches != 1 {
				t.Errorf("the drives were read %d times", searches)
			}
		})
	})
	t.Run("another node is faster", func(t *testing.T) {
		o := newOldBackup(t)
		other := o.node(o.rows, func() {})
		o.ok(o.request(o.node(o.rows, func() { o.ok(o.request(other)) })))
	})
	t.Run("the metadata is unavailable once", func(t *testing.T) {
		o := newOldBackup(t)
		s := o.node(&failsOnce{Meta: o.rows}, func() {})
		if err := o.request(s); !errs.Is(err, errs.Unavailable) || kms.Is(err, kms.KeyUnavailable) {
			t.Errorf("the first request: %v, want an error that clients retry", err)
		}
		o.ok(o.request(s))
	})
}
