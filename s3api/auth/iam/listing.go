package iam

import (
	"context"
	"strings"

	"cairn/s3api/objects/rows"
)

// Page selects a part of a listing.
type Page struct {
	PathPrefix string // "": all paths
	After      string // next of the previous page
	Max        int    // number of items; at least 1
}

// scanMax is the maximum number of rows that one page of a listing reads. If few of them match the path prefix, a page
// can be short although more entries follow.
const scanMax = 20_000

// pageBytesMax ends a page of large policies or entities early, because a thousand of them can have over 30 MB.
const pageBytesMax = 1 << 20

// each calls fn for the rows after the key after until fn returns false. If there are more rows, it returns the last
// key that fn accepted; otherwise, it returns "".
func each(t *rows.Tx, prefix, after string, fn func(key string, row []byte) (took bool, err error)) (next string, err error) {
	last := ""
	if after != "" {
		last = prefix + after
	}
	for n := 0; ; {
		page, more, err := t.Reader.IdentityPage(prefix, last, 1000)
		if err != nil {
			return "", err
		}
		for _, row := range page {
			if n++; n > scanMax {
				return last[len(prefix):], nil
			}
			took, err := fn(row.Key, row.Row.Value)
			if err != nil {
				return "", err
			}
			if !took {
				return last[len(prefix):], nil
			}
			last = row.Key
		}
		if !more {
			return "", nil
		}
	}
}

// List returns entities of a kind sorted by name. next is the value of After for the next page; "" means that there are
// no more.
func (d *Directory) List(ctx context.Context, kind Kind, p Page) (list []*Entity, next string, err error) {
	err = d.s.view(ctx, func(t *rows.Tx) error {
		var ids, names []string
		prefix := namesPrefix(d.number, kind)
		next, err = each(t, prefix, p.After, func(key string, row []byte) (bool, error) {
			at := &nameRow{}
			if err := decode(key, row, at); err != nil {
				d.s.damaged(key, err) // other rows can still be listed
				return true, nil
			}
			if !strings.HasPrefix(at.Path, p.PathPrefix) {
				return true, nil
			}
			if len(ids) == p.Max {
				return false, nil
			}
			ids, names = append(ids, at.ID), append(names, key[len(prefix):])
			return true, nil
		})
		if err != nil {
			return err
		}
		var read int
		if list, read, err = d.pageOfEntities(t, ids); err == nil && read < len(ids) {
			next = names[read-1]
		}
		return err
	})
	return list, next, err
}

// pageOfEntities is entities for as many of the IDs as fit into a page, and returns their number.
func (d *Directory) pageOfEntities(t *rows.Tx, ids []string) (list []*Entity, read int, err error) {
	const step = 100
	for bytes := 0; read < len(ids) && bytes < pageBytesMax; {
		end := min(read+step, len(ids))
		some, err := d.entities(t, ids[read:end])
		if err != nil {
			return nil, 0, err
		}
		for _, e := range some {
			bytes += e.textBytes()
		}
		list, read = append(list, some...), end
	}
	return list, read, nil
}

// textBytes returns the size of the parts of an entity that can be large.
func (e *Entity) textBytes() int {
	n := len(e.Trust) + len(e.Description)
	for _, d := range e.Inline {
		n += len(d.Text)
	}
	for _, t := range e.Tags {
		n += len(t.Key) + len(t.Value)
	}
	return n
}

// entities reads entities by their IDs. It skips damaged ones and those that were deleted meanwhile.
func (d *Directory) entities(t *rows.Tx, ids []string) (list []*Entity, err error) {
	keys := make([]string, len(ids))
	for i, id := range ids {
		keys[i] = entityKey(id)
	}
	if err := t.Load(keys...); err != nil {
		return nil, err
	}
	for _, k := range keys {
		e, err := rows.Get[Entity](t, k) // it was loaded before: only a damaged row can cause an error here
		if err != nil {
			d.s.damaged(k, err)
			continue
		}
		if e == nil {
			continue
		}
		if e.Trust, err = e.trustNow(t); err != nil {
			return nil, err
		}
		list = append(list, e)
	}
	return list, nil
}
