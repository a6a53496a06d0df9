package repair

import (
	"context"
	"testing"

	"cairn/proto/metapb"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/bubble"
)

// tombstoned is a plane whose drives have deleted every chunk.
type tombstoned struct{ Plane }

func (tombstoned) Rebuild(context.Context, storage.Owner, *metapb.ChunkRef, []int) error {
	return errs.New(errs.Gone, "", "", "the chunk was removed")
}

func TestChunkThatARowNamesIsGoneOnlyAfterItsRewrite(t *testing.T) {
	for name, c := range map[string]struct {
		searches, deleted bool
		rewriteErr        error
		rewrites          int
		want              errs.Kind
	}{
		"deleted":           {deleted: true, want: errs.Gone},
		"rewritten":         {rewrites: 1, want: errs.Gone},
		"unreadable":        {rewriteErr: errs.New(errs.Gone, "", "", ""), rewrites: 1, want: errs.Corrupt},
		"during the search": {searches: true, want: errs.Unavailable},
	} {
		bubble.Test(t, func(t *testing.T) {
			w := newWorld(2, 1)
			o := w.put("k", w.AddPG(storage.Scheme{K: 1, M: 1}, 1, 2), 5000, 0)
			rewriter := &fakeRewriter{err: c.rewriteErr}
			if c.searches {
				w.Update(func(t *topology.Topology) { t.Format, t.Relink = topology.FormatNewest, 1 })
			}
			if c.deleted {
				delete(w.rows, "k")
			}
			k := w.known(nil)
			k.cfg.Rewriter = rewriter
			owner := storage.Owner{Bucket: 1, Key: "k", Write: o.write}
			err := k.ObserveRebuilds(tombstoned{}).Rebuild(t.Context(), owner, o.data.Chunks[0], []int{0})
			rewrites := int(rewriter.calls.Load())
			if errs.KindOf(err) != c.want || rewrites != c.rewrites {
				t.Errorf("%s: got %v after %d rewrites, want %v after %d", name, err, rewrites, c.want, c.rewrites)
			}
		})
	}
}
