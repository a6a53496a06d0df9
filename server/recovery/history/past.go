package history

import (
	"cmp"
	"context"
	"strings"

	"cairn/server/status"
)

const (
	listEntriesMax = 1000
	listRows       = 200 // few, because most rows of a subfolder are skipped
	listReadsMax   = 1000
)

// List returns one page of a folder as it was, or of its deleted objects.
func (r *Restorer) List(ctx context.Context, q status.PastQuery) (*status.PastFolder, error) {
	selectFolder, objectOf := r.selectPast, (*keyState).pastObject
	if q.Deleted { // any time will do, even one before the bucket existed
		selectFolder, objectOf = r.selectKeys, (*keyState).deletedObject
	}
	s, err := selectFolder(ctx, status.RestoreRequest{Bucket: q.Bucket, Prefix: q.Prefix, At: q.At})
	if err != nil {
		return nil, err
	}
	limit := min(cmp.Or(q.Limit, listEntriesMax), listEntriesMax)
	out := &status.PastFolder{Folders: []string{}, Objects: []status.PastObject{}, Next: q.After, Warnings: s.warnings()}
	if q.Deleted && s.bucket.History == nil { // a scan would find nothing
		out.Next = ""
		return out, nil
	}
	for range listReadsMax {
		keys, next, err := s.readKeys(ctx, out.Next, listRows)
		if err != nil {
			return nil, err
		}
		for _, k := range keys {
			object := objectOf(k, s)
			switch name, _, inFolder := strings.Cut(k.key[len(q.Prefix):], "/"); {
			case k.key < out.Next || object == nil:
			case len(out.Folders)+len(out.Objects) >= limit:
				out.Next = k.key
				return out, nil
			case inFolder:
				out.Folders, out.Next = append(out.Folders, q.Prefix+name+"/"), q.Prefix+name+string('/'+1)
			default:
				out.Objects = append(out.Objects, *object)
			}
		}
		if out.Next = max(out.Next, next); next == "" {
			out.Next = ""
			break
		}
	}
	return out, nil
}

// pastObject returns the object of the selected time, or nil.
func (k *keyState) pastObject(*selection) *status.PastObject {
	if !isObject(k.then) {
		return nil
	}
	o := &status.PastObject{Key: k.key, Size: int64(k.then.Size), ETag: k.then.Etag, Modified: timeOfMS(k.then.ModifiedMs), Now: "overwritten"}
	if !isObject(k.now) {
		o.Now = "deleted"
	} else if sameObject(k.then, k.now, false) {
		o.Now = "unchanged"
	}
	return o
}
