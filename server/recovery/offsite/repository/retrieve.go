package repository

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/storage/base/errs"
)

const (
	retrievalsAtOnce = 16
	// retrievalDays is how long a provider keeps a file readable that a read has found archived.
	retrievalDays = 7
	standardTier  = "Standard"
)

// Retrieve has the provider keep the packs of chunks readable for some days, and reports whether all of them are
// readable now. tier is that of RestoreObject.
func (r *Repository) Retrieve(ctx context.Context, refs []*metapb.ChunkRef, days int, tier string) (ready bool, err error) {
	if err := checkPresent(refs); err != nil {
		return false, err
	}
	var waits atomic.Bool
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(retrievalsAtOnce)
	for _, pack := range PacksOf(refs) {
		group.Go(func() error {
			ready, err := r.retrieve(ctx, packName(pack), days, tier)
			if !ready {
				waits.Store(true)
			}
			return err
		})
	}
	err = group.Wait()
	return err == nil && !waits.Load(), err
}

// openOrRetrieve is open, and starts the retrieval of a file that is archived.
func (b *Bucket) openOrRetrieve(ctx context.Context, name string, off, n int64) (io.ReadCloser, error) {
	body, err := b.open(ctx, name, off, n)
	if !errors.Is(err, ErrArchived) {
		return body, err
	}
	if _, err := b.retrieve(ctx, name, retrievalDays, standardTier); err != nil {
		return nil, err
	}
	return nil, b.fileFault(name, fmt.Errorf("%w. The retrieval has started, and can take hours: try again later", ErrArchived))
}

// retrieve has the provider keep a file readable for some days, and reports whether it is readable now. It asks first,
// because a provider bills each RestoreObject.
func (b *Bucket) retrieve(ctx context.Context, name string, days int, tier string) (ready bool, err error) {
	state, err := b.head(ctx, name)
	if err != nil || strings.Contains(state.Get("X-Amz-Restore"), `ongoing-request="true"`) {
		return false, err
	}
	header, err := b.probe(ctx, name)
	ready = err == nil
	if !errors.Is(err, ErrArchived) && (!ready || staysReadable(header, days)) {
		return ready, err
	}
	if state.Get("X-Amz-Storage-Class") == "INTELLIGENT_TIERING" { // its files leave the archive permanently
		days = 0
	}
	err = b.restoreObject(ctx, name, days, tier)
	return ready && err == nil, err
}

// restoreObject sends that request, without days if they are 0.
func (b *Bucket) restoreObject(ctx context.Context, name string, days int, tier string) error {
	link, err := b.Link(ctx)
	if err != nil {
		return b.fault(ctx, name, err)
	}
	r := b.request(http.MethodPost, name)
	r.Query, r.Body = "restore=", []byte(`<RestoreRequest xmlns="http://s3.amazonaws.com/doc/2006-03-01/">`)
	if days > 0 {
		r.Body = fmt.Appendf(r.Body, "<Days>%d</Days>", days)
	}
	if tier != standardTier {
		r.Body = fmt.Appendf(r.Body, "<GlacierJobParameters><Tier>%s</Tier></GlacierJobParameters>", tier)
	}
	r.Body = append(r.Body, "</RestoreRequest>"...)
	b.Meter.retrievals.Add(1)
	resp, err := link.OpenUnlimited(ctx, r)
	switch {
	case err == nil:
		return resp.Body.Close()
	case client.HasCode(err, "RestoreAlreadyInProgress"):
		return nil
	case tier == "Expedited" && client.AsError(err) != nil: // deep archives lack it, and others may have no capacity
		return b.restoreObject(ctx, name, days, standardTier)
	case isRejected(err) && !client.HasStatus(err, http.StatusNotFound):
		return b.fileFault(name, fmt.Errorf("%w (%v). Check that the key may restore objects there", ErrNotRetrieved, err))
	}
	return b.fault(ctx, name, err)
}

// CheckPresent returns an error unless the provider has the packs of chunks. It starts no retrieval.
func (r *Repository) CheckPresent(ctx context.Context, refs []*metapb.ChunkRef) error {
	for _, pack := range PacksOf(refs) {
		if _, err := r.probe(ctx, packName(pack)); err != nil && !errors.Is(err, ErrArchived) {
			return err
		}
	}
	return checkPresent(refs)
}

// CheckReadable is CheckPresent, and also fails for a pack that is archived.
func (r *Repository) CheckReadable(ctx context.Context, refs []*metapb.ChunkRef) error {
	for _, pack := range PacksOf(refs) {
		if _, err := r.probe(ctx, packName(pack)); err != nil {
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

// probe returns the header of a read of one byte. Unlike HEAD, that proves that the file is readable, or says why it is not.
func (b *Bucket) probe(ctx context.Context, name string) (http.Header, error) {
	resp, err := b.openRange(ctx, name, 0, 1)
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
