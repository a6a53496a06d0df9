package replicate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"cairn/cluster/meta/rangestate/replication"
	"cairn/proto/metapb"
	"cairn/proto/sitepb"
	"cairn/s3api/client"
	"cairn/s3api/objects"
	"cairn/server/replication/site"
	"cairn/storage"
)

const (
	readConcurrency = 8 // versions of a batch
	readsMin        = 8 // versions that are read one after another
	partConcurrency = 4 // of one multipart object
)

// peer is a bucket of another cairn store.
type peer struct {
	link   *site.Link
	bucket string
}

// Peer returns a bucket of another cairn store as a destination.
func Peer(link *site.Link, bucket string) Destination { return peer{link, bucket} }

// Test implements Destination.
func (p peer) Test(ctx context.Context, _ *Source, rules []*metapb.ReplicationRule) (*sitepb.BucketState, error) {
	in, out := &sitepb.StateRequest{}, &sitepb.BucketState{}
	for _, r := range rules {
		in.Needs = append(in.Needs, &sitepb.Need{Prefix: r.GetFilter().GetPrefix(), DeleteMarkers: r.GetDeleteMarkers(), VersionDeletes: r.GetVersionDeletes(), KmsKey: r.KmsKey})
	}
	if err := p.link.Call(ctx, &site.Call{Bucket: p.bucket, Name: sitepb.CallState, In: in, Out: out}); err != nil {
		return out, err
	}
	return out, p.checkStore(out)
}

// checkStore returns an error if a state is not that of the registered store. Other stores reject the call themselves,
// unless they run an earlier release. state may be nil.
func (p peer) checkStore(state *sitepb.BucketState) error {
	if want := p.link.Site.Store; want != "" && state != nil && state.Store != want {
		return site.ErrOtherStore
	}
	return nil
}

// transfer is a change with its version.
type transfer struct {
	*Change
	v      *Version
	wire   *sitepb.Version
	data   []byte // of a small version
	result *sitepb.Result
}

// small reports whether the version's data is sent in a batch.
func (t *transfer) small() bool { return t.v.Row.Size <= smallBytesMax && t.wire.Parts == 0 }

// wireVersion returns a version as the destination is to store it.
func (s *Source) wireVersion(v *Version) *sitepb.Version {
	row, wholeStore := replication.Portable(v.Row), v.Rule.Id == objects.MirrorRule
	out := &sitepb.Version{Key: []byte(v.Key), Row: row, Parts: v.Row.GetData().GetParts()}
	if wholeStore {
		row.Owner = v.Row.Owner
	}
	if !row.DeleteMarker && row.RemovedMs == 0 {
		row.Attributes = cmp.Or(row.Attributes, &metapb.Attributes{})
		a, from := row.Attributes, v.Row.GetAttributes()
		if wholeStore {
			replication.CopyDefaultRetention(row, v.Row)
		}
		a.StorageClass = cmp.Or(v.Rule.StorageClass, from.GetStorageClass())
		if a.StorageClass == string(storage.ReducedRedundancy) { // cairn stores it as STANDARD
			a.StorageClass = ""
		}
		if mode := from.GetEncryption().GetMode(); mode == metapb.Encryption_SSE_KMS {
			a.Encryption = &metapb.Encryption{Mode: mode, Master: v.Rule.KmsKey}
			if wholeStore && v.Rule.KmsKey == "" {
				out.SourceKey, a.Encryption.Context, a.Encryption.BucketKey = from.Encryption.Master, from.Encryption.Context, from.Encryption.BucketKey
			}
		} else if mode != metapb.Encryption_NONE {
			a.Encryption = &metapb.Encryption{Mode: metapb.Encryption_SSE_S3}
		}
		if v.Rule.OwnerOverride {
			a.Acl = nil
		}
	}
	return out
}

// Send implements Destination. New small versions go with their data. All others are first offered without it, because
// the destination may have them.
func (p peer) Send(ctx context.Context, src *Source, changes []*Change) (state *sitepb.BucketState, err error) {
	all := make([]*transfer, len(changes))
	defer func() {
		for _, t := range all {
			if t.v != nil {
				t.v.Close()
			}
		}
	}()
	for i, c := range changes {
		all[i] = &transfer{Change: c}
	}
	// A goroutine for each version would spend as much on growing its stack as on reading.
	var reads sync.WaitGroup
	for some := range slices.Chunk(all, max(readsMin, (len(all)+readConcurrency-1)/readConcurrency)) {
		reads.Go(func() {
			for _, t := range some {
				p.open(ctx, src, t)
			}
		})
	}
	reads.Wait()
	if state, err = p.put(ctx, all); err != nil {
		return nil, err
	}
	for _, t := range all {
		if t.Err != nil || t.result.GetOutcome() != metapb.ReplicaOutcome_REPLICA_NEEDS_DATA {
			continue
		}
		if err := p.sendData(ctx, t); err != nil {
			if own := (*client.StreamError)(nil); !errors.As(err, &own) {
				return nil, err
			}
			t.Err = err
		}
	}
	for _, t := range all {
		if t.Err == nil && t.result.GetByDate() {
			t.Err = t.v.OrderByDate(ctx)
		}
	}
	return state, nil
}

// open reads the version, with its data if that goes in the batch.
func (p peer) open(ctx context.Context, src *Source, t *transfer) {
	if t.v, t.Err = src.Open(ctx, t.Key, t.VersionSeq); t.v == nil {
		return
	}
	if t.Err = p.checkHold(ctx, src, t.Change, t.v.Row); t.Err != nil {
		return
	}
	t.wire = src.wireVersion(t.v)
	if t.wire.Undelete = t.undelete; !t.Update && t.small() && !t.v.Row.DeleteMarker && t.v.Row.RemovedMs == 0 {
		t.read(ctx)
	}
}

// read reads the data of a small version.
func (t *transfer) read(ctx context.Context) {
	buf := bytes.NewBuffer(make([]byte, 0, t.v.Row.Size))
	t.Err = t.v.Send(ctx, buf, 0, int64(t.v.Row.Size))
	t.data, t.wire.WithData = buf.Bytes(), true
}

// put sends the versions of the transfers, in as many calls as the size of their rows requires.
func (p peer) put(ctx context.Context, all []*transfer) (state *sitepb.BucketState, err error) {
	all = slices.DeleteFunc(slices.Clone(all), func(t *transfer) bool { return t.v == nil || t.Err != nil })
	for len(all) > 0 {
		in, out := &sitepb.PutRequest{}, &sitepb.PutResponse{}
		call, size := &site.Call{Bucket: p.bucket, Name: sitepb.CallPut, In: in, Out: out}, 0
		for _, t := range all {
			if size += t.wire.SizeVT() + len(t.data); size > sitepb.BatchBytesMax-sitepb.StreamMessageBytesMax && len(in.Versions) > 0 {
				break
			}
			in.Versions, call.Data = append(in.Versions, t.wire), append(call.Data, t.data)
		}
		if err := p.link.Call(ctx, call); err != nil {
			return nil, err
		}
		if err := p.checkStore(out.State); err != nil {
			return nil, err
		}
		if len(out.Results) != len(in.Versions) {
			return nil, fmt.Errorf("the site returned %d results for %d versions", len(out.Results), len(in.Versions))
		}
		for i, res := range out.Results {
			all[i].result, all[i].Err = res, rejection(res, !all[i].wire.WithData)
		}
		all, state = all[len(in.Versions):], cmp.Or(out.State, state)
	}
	return state, nil
}

// rejection returns why a result is not an acknowledgement, or nil. A request for data is accepted only after an offer.
func rejection(res *sitepb.Result, offered bool) error {
	switch o := res.GetOutcome(); {
	case o == metapb.ReplicaOutcome_REPLICA_STORED, o == metapb.ReplicaOutcome_REPLICA_KNOWN, o == metapb.ReplicaOutcome_REPLICA_NEEDS_DATA && offered:
		return nil
	}
	return errors.New("the destination rejected it: " + cmp.Or(res.GetError(), res.GetOutcome().String()))
}

// sendData sends a version whose data the destination has asked for.
func (p peer) sendData(ctx context.Context, t *transfer) error {
	if t.Err = t.v.Readable(); t.Err != nil {
		return nil
	}
	if t.wire.Parts > 0 {
		return p.sendParts(ctx, t)
	}
	if t.small() {
		t.read(ctx)
		_, err := p.put(ctx, []*transfer{t})
		t.data = nil
		return err
	}
	t.wire.WithData = true
	out, size := &sitepb.PutResponse{}, int64(t.v.Row.Size)
	if err := p.link.Call(ctx, &site.Call{
		Bucket: p.bucket, Name: sitepb.CallPut, In: &sitepb.PutRequest{Versions: []*sitepb.Version{t.wire}}, Out: out,
		Size: size, Stream: func(w io.Writer) error { return t.v.Send(ctx, w, 0, size) },
	}); err != nil {
		return err
	}
	if len(out.Results) != 1 {
		return fmt.Errorf("the site returned %d results for one version", len(out.Results))
	}
	t.Err = rejection(out.Results[0], false)
	return nil
}

// sendParts sends the parts of a multipart object that the destination's upload lacks, and completes the upload. The
// replica has the same parts, and so the same ETag and checksum.
func (p peer) sendParts(ctx context.Context, t *transfer) error {
	parts, err := t.v.Parts(ctx)
	if err != nil {
		return &client.StreamError{Err: err}
	}
	there := map[uint32]bool{}
	for _, n := range t.result.Parts {
		there[n] = true
	}
	sends, sending := errgroup.WithContext(ctx)
	sends.SetLimit(partConcurrency)
	var next int64
	for _, part := range parts {
		off, size := next, int64(part.Size)
		if next += size; there[part.Number] || sending.Err() != nil {
			continue
		}
		sends.Go(func() error {
			in := &sitepb.PartRequest{Key: t.Key, Upload: t.result.Upload, Part: &metapb.PartRow{Number: part.Number, Size: part.Size, Etag: part.Etag, Checksums: part.Checksums}}
			out := &sitepb.Result{}
			if err := p.link.Call(sending, &site.Call{
				Bucket: p.bucket, Name: sitepb.CallPart, In: in, Out: out, Size: size, Stream: func(w io.Writer) error { return t.v.Send(sending, w, off, size) },
			}); err != nil {
				return err
			}
			if err := rejection(out, false); err != nil {
				return &client.StreamError{Err: err}
			}
			return nil
		})
	}
	if err := cmp.Or(sends.Wait(), ctx.Err()); err != nil {
		return err
	}
	in, out := &sitepb.CompleteRequest{Version: t.wire, Upload: t.result.Upload}, &sitepb.Result{}
	for _, part := range parts {
		in.Etags = append(in.Etags, part.Etag)
	}
	if err := p.link.Call(ctx, &site.Call{Bucket: p.bucket, Name: sitepb.CallComplete, In: in, Out: out}); err != nil {
		return err
	}
	t.Err = rejection(out, false)
	return nil
}
