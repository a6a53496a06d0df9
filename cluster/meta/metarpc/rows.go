package metarpc

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/nodepb"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// EachRow calls fn with all rows of a group in r, exactly as they are stored. r must show a single point in time. The
// rows are only valid within fn. EachRow stops at fn's first error.
func EachRow(r pebble.Reader, g topology.GroupID, fn func(key, value []byte) error) error {
	spans, err := rangestate.New(g).Spans(r)
	if g == topology.SystemGroup {
		spans, err = sysstate.New().Spans(r)
	}
	if err != nil {
		return err
	}
	for _, s := range spans {
		it, err := r.NewIter(&pebble.IterOptions{LowerBound: s.Start, UpperBound: s.End})
		if err != nil {
			return err
		}
		for ok := it.First(); ok && err == nil; ok = it.Next() {
			var value []byte
			if value, err = it.ValueAndErr(); err == nil {
				err = fn(it.Key(), value)
			}
		}
		if err = errors.Join(err, it.Error(), it.Close()); err != nil {
			return err
		}
	}
	return nil
}

// AppendRow appends a row in the format that the network and backups use.
func AppendRow(b, key, value []byte) []byte {
	b = append(binary.AppendUvarint(b, uint64(len(key))), key...)
	return append(binary.AppendUvarint(b, uint64(len(value))), value...)
}

// CutRow removes the first row from b and returns slices of b. ok is false if b does not begin with a complete row.
func CutRow(b []byte) (key, value, rest []byte, ok bool) {
	for _, f := range []*[]byte{&key, &value} {
		n, w := binary.Uvarint(b)
		if w <= 0 || n > uint64(len(b)-w) {
			return nil, nil, nil, false
		}
		*f, b = b[w:w+int(n)], b[w+int(n):]
	}
	return key, value, b, true
}

// Rows is EachRow for a group whose leader is on another node, at one point in time that is not before the call.
// notLeader is the error from this node. An error after the first call of fn is Timeout, or fn's own: fn has not seen
// all rows.
func (r *Router) Rows(ctx context.Context, g topology.GroupID, notLeader error, fn func(key, value []byte) error) error {
	r.hint(g, notLeader)
	v := &rangeReader{ctx: ctx, long: ctx, r: r, g: g}
	begun, err := v.all(&nodepb.QueryRequest{Of: &nodepb.QueryRequest_Rows{Rows: &nodepb.InfoQuery{}}}, func(ans *nodepb.QueryAnswer) error {
		for b := ans.Rows; len(b) > 0; {
			key, value, rest, ok := CutRow(b)
			if !ok {
				return errs.New(errs.Corrupt, "metarpc.rows", "", "the leader's response ends within a row")
			}
			if err := fn(key, value); err != nil {
				return err
			}
			b = rest
		}
		return nil
	})
	if begun && errs.Is(err, errs.Unavailable) {
		err = errs.Wrap(errs.Timeout, "metarpc.rows", "", err)
	}
	return err
}

// rows reads a group's rows into pages.
func (p *pager) rows(r pebble.Reader, g topology.GroupID) error {
	p.page = &nodepb.QueryAnswer{}
	if err := EachRow(r, g, func(key, value []byte) error {
		was := len(p.page.Rows)
		p.page.Rows = AppendRow(p.page.Rows, key, value)
		return p.added(len(p.page.Rows) - was)
	}); err != nil {
		return err
	}
	return p.flush()
}
