package importer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"cairn/proto/metapb"
	"cairn/s3api/client"
	"cairn/server/migration/settings"
	"cairn/server/replication/site"
)

// noID is the limit of a report on a store that confirm cannot recognize.
const noID = "The old store shows no ID, so cairn cannot prove that its address still leads to the same store."

// idPatience is short, because this store responds with 503 if it has taken the old store's address. A command must find
// that out within lookupTimeout, even after it has waited for the same request of a pass.
const idPatience = lookupTimeout / 5

// identity is the result of the last look at the ID of the store that responds at the old store's address.
type identity struct {
	lock      *semaphore.Weighted // guards shown and answered
	shown     string
	started   atomic.Int64 // requests that have begun
	completed int64        // the one that has set shown
	replaced  atomic.Bool  // shown is the ID of another store
}

// replacedError means that another store responds at the old store's address. It counts as an outage.
type replacedError struct{ want, got string }

func (e *replacedError) Error() string {
	return fmt.Sprintf("the address of the old store now leads to another store, with the ID %s instead of %s: start the old store there with its data, "+
		"repeat 'cairn import start --endpoint URL --access-key KEY --secret-key-file FILE' with its new address, or run 'cairn import cancel' if it is lost", e.got, e.want)
}

func isReplaced(err error) bool { return errors.As(err, new(*replacedError)) }

// identify returns the ID of a MinIO or a cairn store, or "" if the store shows none.
func (src *source) identify(ctx context.Context) (string, error) {
	id, err := src.deploymentID(ctx)
	if id == "" && (err == nil || client.AsError(err) != nil) { // this store itself rejects every other request
		link := src.link
		if err != nil {
			link = link.WithPatience(0) // the first request has used up idPatience
		}
		if id = link.StoreID(ctx); id != "" {
			return id, nil
		}
	}
	return id, cmp.Or(err, wrapSourceError(ctx.Err()))
}

// deploymentID returns MinIO's deployment ID, or "" if there is another store or the credentials cannot read it.
func (src *source) deploymentID(ctx context.Context) (string, error) {
	if src.product != settings.MinIO || src.link.Site.VirtualHost {
		return "", nil
	}
	link := src.link.WithPatience(idPatience)
	_, body, err := link.Do(ctx, &site.Request{Method: http.MethodGet, Bucket: "minio", Key: "admin/v3/info"}, documentBytesMax)
	if err = wrapSourceError(err); isTemporary(err) && !isUnsupported(err) && !client.HasStatus(err, http.StatusBadGateway) { // a proxy may hide the admin API
		return "", err
	}
	var info struct{ DeploymentID string }
	if err != nil || json.Unmarshal(body, &info) != nil {
		return "", nil
	}
	return clip(info.DeploymentID), nil
}

// confirmIdentity reports whether the store shows the ID with which the import began, and fails if it shows another
// one. Concurrent calls share a request, but only one that began after them.
func (src *source) confirmIdentity(ctx context.Context) (proven bool, err error) {
	if src.id == "" {
		return false, nil
	}
	last := &src.identity
	before := last.started.Load()
	if err := last.lock.Acquire(ctx, 1); err != nil {
		return false, wrapSourceError(err)
	}
	defer last.lock.Release(1)
	if last.completed <= before {
		n := last.started.Add(1)
		id, err := src.identify(ctx)
		if err != nil {
			return false, err
		}
		last.shown, last.completed = id, n
		last.replaced.Store(id != "" && id != src.id)
	}
	if last.replaced.Load() {
		return false, sourceError{&replacedError{src.id, last.shown}}
	}
	return last.shown != "", nil
}

// stillReplaced keeps requests away from a store that confirm has rejected, until the old store is back.
func (src *source) stillReplaced(ctx context.Context) (err error) {
	if src.identity.replaced.Load() {
		_, err = src.confirmIdentity(ctx)
	}
	return err
}

// confirmedSource is source, but fails if the store shows another ID now.
func (s *Service) confirmedSource(ctx context.Context) (*source, error) {
	src, err := s.source(ctx)
	if err == nil {
		_, err = src.confirmIdentity(ctx)
	}
	return src, err
}

// hasDeleted reports whether the store that has just denied having a version is the one that had it. Without an ID, the
// bucket or a version on its first page must be older than that version or the import: a store that has restarted
// without its data has only newer ones. The bucket's date alone is not enough, because some stores update it.
func (src *source) hasDeleted(ctx context.Context, bucket string, row *metapb.ObjectRow) (bool, error) {
	if proven, err := src.confirmIdentity(ctx); proven || err != nil {
		return proven, err
	}
	// Some listings have only whole seconds.
	untilMS := max(row.ModifiedMs, src.started.UnixMilli()+src.skewMS.Load())/1000*1000 + 999
	var list struct {
		Buckets []struct{ Name, CreationDate string } `xml:"Buckets>Bucket"`
	}
	if err := src.getXML(ctx, &site.Request{}, &list); isTemporary(err) {
		return false, err
	}
	for _, b := range list.Buckets {
		if created, err := time.Parse(time.RFC3339, b.CreationDate); b.Name == bucket && err == nil && created.Unix() > 0 && created.UnixMilli() <= untilMS {
			return true, nil
		}
	}
	for _, size := range []int{firstPage, pageMax} {
		p, err := src.list(ctx, query{bucket: bucket, max: size})
		if err != nil {
			return false, err
		}
		if found := slices.ContainsFunc(p.entries, func(e entry) bool { return e.modifiedMS <= untilMS }); found || p.next == nil {
			return found, nil
		}
	}
	return false, nil
}
