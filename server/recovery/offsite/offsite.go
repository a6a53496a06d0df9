// Package offsite connects a store to its repositories (package repository): it records them, reads their chunks, and
// writes and prunes their rounds. Package snapshot writes the contents of a round, and package tier moves data.
//
// Repositories are rows of the system group (package rows), from format 7 on:
//
//	offsite/repository/ID  Attachment: where it is, its key, and what the store uses it for
//	offsite/state/ID       State: what the rounds have done. It changes often, so it is a quiet row
//
// A repository stays attached forever, because the rows of a restored backup may name it. Without the backup or a class, it
// gets no more deletes, and no writes but the leases and holds of a restored store. Once the store has no data there, only the
// search after a restore reads it.
package offsite

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"sync"
	"time"

	"cairn/cluster/meta/metaclient"
	"cairn/proto/metapb"
	"cairn/s3api/kms"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/recovery/offsite/snapshot"
	"cairn/server/replication/site"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
)

const operation = "off-site"

// Chunks reads data: chunkio.Plane.
type Chunks interface {
	repository.Source
	CheckReadable(ctx context.Context, owner storage.Owner, ref *metapb.ChunkRef) error
}

// Config contains the dependencies of a Service. All are required.
type Config struct {
	Meta   *metaclient.Client
	Rows   snapshot.Rows
	Chunks Chunks
	Sites  *site.Registry
	Key    func(context.Context) (seal.Key, error) // seals the keys of repositories
	// Secrets returns Manifest.Secrets.
	Secrets func(context.Context) (json.RawMessage, error)
	// KeyDeletions is kms.Service.Deletions.
	KeyDeletions func(context.Context) ([]kms.Deletion, error)
	Leads        func() bool // this node leads the system group
	// Confirmed returns an error while a recovery or restore waits for an operator. No round begins then, and nothing is pruned.
	Confirmed func(context.Context) error
	// Busy reports whether clients keep this node busy, so that a round should pause.
	Busy     func() bool
	Packs    int // that uploads keep in memory
	Software string
	Now      func() time.Time
	Logger   *slog.Logger
}

// Service is safe for concurrent use.
type Service struct {
	Reader   repository.Reader
	Uploader *repository.Uploader

	cfg  Config
	wake chan struct{}

	mu       sync.Mutex
	activity map[repository.ID]*activity
}

// activity is what this node has done with a repository since it last recorded that in the State.
type activity struct {
	meter   repository.Meter
	readErr error               // of the last read that failed
	readOK  bool                // a later read has succeeded
	damaged []repository.FileID // that reads have found

	leaseDue  time.Time // zero: at once
	leaseNeed leaseNeed // at the last turn
}

// New returns a Service. Run writes its rounds.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, wake: make(chan struct{}, 1), activity: map[repository.ID]*activity{}}
	s.Uploader = repository.NewUploader(cfg.Chunks, cfg.Packs)
	return s
}

// activityOf must be called with s.mu held.
func (s *Service) activityOf(id repository.ID) *activity {
	if s.activity[id] == nil {
		s.activity[id] = &activity{}
	}
	return s.activity[id]
}

func (s *Service) bucket(id repository.ID, at repository.Location) *repository.Bucket {
	s.mu.Lock()
	defer s.mu.Unlock()
	link := func(ctx context.Context) (*site.Link, error) { return s.cfg.Sites.ReadingLink(ctx, at.Site) }
	return &repository.Bucket{Location: at, Link: link, Meter: &s.activityOf(id).meter}
}

// Open returns an attached repository. It sends no request.
func (s *Service) Open(ctx context.Context, id repository.ID) (*repository.Repository, error) {
	a, err := s.Attachment(ctx, id)
	if err != nil {
		return nil, err
	}
	key, err := s.cfg.Key(ctx)
	if err != nil {
		return nil, err
	}
	secret, err := key.Open(a.SealedKey, keyPurpose(id))
	if err != nil || len(secret) != len(seal.Key{}) {
		return nil, errs.New(errs.Corrupt, operation, a.Location.String(), "its key cannot be decrypted: run 'cairn keys list' to check the keys")
	}
	return &repository.Repository{Bucket: s.bucket(id, a.Location), Key: &repository.Key{ID: id, Secret: seal.Key(secret)}}, nil
}

// Read is chunkio.Config.Offsite.
func (s *Service) Read(ctx context.Context, dst io.Writer, refs []*metapb.ChunkRef, off, n int64) error {
	id := repository.ID(refs[0].Repository)
	r, err := s.Open(ctx, id)
	if err != nil {
		return err
	}
	err = s.Reader.Read(ctx, r, dst, refs, off, n)
	s.mu.Lock()
	defer s.mu.Unlock()
	if a := s.activityOf(id); err == nil {
		a.readOK = true
	} else if repository.IsProviderFault(err) {
		a.readErr, a.readOK = err, false
		if e, ok := errors.AsType[*repository.DamagedPackError](err); ok {
			a.damaged = addDamaged(a.damaged, e.Pack)
		}
	}
	return err
}

// Retrieve is Repository.Retrieve for the repository of the chunks.
func (s *Service) Retrieve(ctx context.Context, refs []*metapb.ChunkRef, days int, tier string) (ready bool, err error) {
	r, err := s.Open(ctx, repository.ID(refs[0].Repository))
	if err != nil {
		return false, err
	}
	return r.Retrieve(ctx, refs, days, tier)
}

// CheckPresent is Repository.CheckPresent for the repository of a chunk.
func (s *Service) CheckPresent(ctx context.Context, ref *metapb.ChunkRef) error {
	r, err := s.Open(ctx, repository.ID(ref.Repository))
	if err != nil {
		return err
	}
	return r.CheckPresent(ctx, []*metapb.ChunkRef{ref})
}
