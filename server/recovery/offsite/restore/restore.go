// Package restore chooses and reads the round of a repository from which a whole store is restored. It never writes to the
// repository. core.RestoreStore creates the store.
package restore

import (
	"cmp"
	"context"
	"errors"
	"time"

	"cairn/server/config"
	"cairn/server/recovery/backup"
	"cairn/server/recovery/offsite"
	"cairn/server/recovery/offsite/repository"
	"cairn/server/replication/site"
	"cairn/server/status"
)

const operation = "restore"

// Options say what to restore.
type Options struct {
	// Site has the endpoint and the credentials. Its name, kind and region may be empty.
	Site           site.Site
	Bucket, Prefix string // as in a repository.Location
	Passphrase     string

	Round  string    // repository.RoundName.Label; "": the newest
	Before time.Time // without Round, only rounds that were complete by then count; zero: all
	// Drill creates a store that only serves reads, keeps its data in the repository, and writes nothing there.
	Drill    bool
	Progress func(backup.Progress) // may be nil
}

// Result describes a restored store.
type Result struct {
	Store     string    `json:"store"`
	Round     string    `json:"round"`
	AsOf      time.Time `json:"as_of"` // everything acknowledged before this time is included
	Buckets   int       `json:"buckets"`
	Versions  int64     `json:"versions"`
	Bytes     int64     `json:"bytes"`           // of these
	HomeBytes int64     `json:"home_bytes"`      // that the store downloads after its start
	Notes     []string  `json:"notes,omitempty"` // whole sentences: what is missing, or differs from the original
	// Accounts are those of the original's configuration file that the new one lacks.
	Accounts []config.Account `json:"-"`
	Region   string           `json:"-"` // of the original
}

// Archive is an opened repository.
type Archive struct {
	*repository.Repository
	link *site.Link
}

// Open opens the repository with its passphrase. dial may be nil. The caller must close the result.
func Open(ctx context.Context, o *Options, dial site.Dial, now func() time.Time) (*Archive, error) {
	at := o.Site
	at.Name, at.Kind, at.Region = cmp.Or(at.Name, "backup"), cmp.Or(at.Kind, site.S3), cmp.Or(at.Region, site.DefaultRegion)
	link, err := site.NewLink(at, dial, now)
	if err != nil {
		return nil, err
	}
	bucket := &repository.Bucket{
		Location: repository.Location{Site: "s3:/", Bucket: o.Bucket, Prefix: o.Prefix}, // messages then show the operator's URL
		Link:     func(context.Context) (*site.Link, error) { return link, nil },
		Meter:    &repository.Meter{},
	}
	opened, _, err := bucket.Open(ctx, o.Passphrase)
	if err != nil {
		link.Close()
		return nil, withAdvice(err)
	}
	link.AdoptRegion(o.Bucket)
	return &Archive{opened, link}, nil
}

// List describes the rounds that can be restored, the oldest first.
func (a *Archive) List(ctx context.Context) ([]status.Round, error) {
	listed, err := a.Rounds(ctx)
	if err != nil {
		return nil, err
	}
	files, err := a.Files(ctx)
	if err != nil {
		return nil, err
	}
	return offsite.DescribeRounds(ctx, a.Repository, listed, nil, func(id repository.ID) (repository.Files, error) {
		if id != a.Key.ID {
			return repository.Files{}, errors.ErrUnsupported // only a store has the credentials of other repositories
		}
		return files, nil
	})
}

// Site returns the settings with which the repository was reached.
func (a *Archive) Site() site.Site { return a.link.Site }

// HasRepositoryAt reports whether the same endpoint and credentials reach a repository in another bucket or prefix.
func (a *Archive) HasRepositoryAt(ctx context.Context, at repository.Location) bool {
	other := *a.Bucket
	other.Location = at
	used, _ := other.IsUsed(ctx) // false after an error
	return used
}

// Close closes the idle connections.
func (a *Archive) Close() { a.link.Close() }
