package repository

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/proto/metapb"
	"cairn/storage/base/errs"
)

const retrievalsAtOnce = 16

// Retrieve has the provider keep the packs of chunks readable for some days, and reports whether all of them are
// readable now. tier is that of RestoreObject. It reads one byte of each pack.
func (r *Repository) Retrieve(ctx context.Context, refs []*metapb.ChunkRef, days int, tier string) (ready bool, err error) {
	if err := checkPresent(refs); err != nil {
		return false, err
	}
	var waits atomic.Bool
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(retrievalsAtOnce)
	for _, pack := range PacksOf(refs) {
		group.Go(func() error {
			header, err := r.probe(ctx, pack)
			if errors.Is(err, ErrArchived) {
				waits.Store(true)
			} else if err != nil || staysReadable(header, days) {
				return err
			}
			_, err = r.retrieve(ctx, packName(pack), days, tier)
			return err
		})
	}
	err = group.Wait()
	return err == nil && !waits.Load(), err
}

// CheckPresent returns an error unless the provider has the packs of chunks. It starts no retrieval.
func (r *Repository) CheckPresent(ctx context.Context, refs []*metapb.ChunkRef) error {
	for _, pack := range PacksOf(refs) {
		if _, err := r.probe(ctx, pack); err != nil && !errors.Is(err, ErrArchived) {
			return err
		}
	}
	return checkPresent(refs)
}

func checkPresent(refs []*metapb.ChunkRef) error {
	for _, ref := range refs {
		if len(ref.Extents) == 0 {
			return errs.Wrap(errs.Corrupt, "repository", "", ErrAbsent)
		}
	}
	return nil
}

// probe returns the header of a read of a pack. Unlike HEAD, that proves that the pack is readable.
func (r *Repository) probe(ctx context.Context, pack FileID) (http.Header, error) {
	resp, err := r.openRange(ctx, packName(pack), 0, 1)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	_, _ = io.CopyN(io.Discard, resp.Body, 2) // up to the end, so that the connection is used again
	return resp.Header, nil
}

// staysReadable reports whether a readable file needs no request to stay so. Objects share packs, and a request for fewer days
// would shorten the restore of another one.
func staysReadable(header http.Header, days int) bool {
	_, quoted, restored := strings.Cut(header.Get("X-Amz-Restore"), `expiry-date="`)
	if !restored {
		return true
	}
	date, _, _ := strings.Cut(quoted, `"`)
	expires, expiresErr := http.ParseTime(date)
	now, nowErr := http.ParseTime(header.Get("Date"))
	return expiresErr == nil && nowErr == nil && expires.Sub(now) >= time.Duration(days)*24*time.Hour
}
