// Package export reads the rows of a running store, for backups and for 'cairn verify'. It is apart from package backup,
// which commands use without Raft.
package export

import (
	"bytes"
	"context"
	"io"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/controller"
	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/metarpc"
	"cairn/cluster/meta/rangestate"
	"cairn/cluster/meta/sysstate"
	"cairn/cluster/raft/multiraft"
	"cairn/proto/metapb"
	"cairn/server/recovery/backup"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
)

// Exporter reads the rows of groups, wherever they are led.
type Exporter struct {
	Controller *controller.Controller
	Meta       *metaclient.Client
	Groups     *multiraft.Host
	Router     *metarpc.Router // nil in a single-node store
}

// backupBuffer is the number of bytes of rows that are written at a time.
const backupBuffer = 64 << 10

// BackupRows writes the rows of the range that begins at from, or of the system group if from is nil, as of one moment.
// It calls ready before the first byte: an earlier error concerns the request. The output is complete only if
// BackupRows returns no error.
func (e Exporter) BackupRows(ctx context.Context, from *backup.Pos, w io.Writer, ready func()) (ans backup.Answer, err error) {
	t := e.Controller.Topology()
	ans = backup.Answer{Store: t.StoreID, StoreFormat: int(t.Format), Group: uint64(topology.SystemGroup)}
	if from != nil {
		g, err := e.RangeFrom(ctx, from)
		if err != nil {
			return ans, err
		}
		ans.Group = uint64(g)
	}
	buf := make([]byte, 0, backupBuffer)
	var system sysstate.Described
	var of rangestate.Described
	flush := func() error {
		ready()
		_, err := w.Write(buf)
		ans.Bytes += int64(len(buf))
		buf = buf[:0]
		return err
	}
	err = e.EachRow(ctx, topology.GroupID(ans.Group), func(key, value []byte) error {
		var err error
		if from == nil {
			err = system.Summarized(key, value)
		} else {
			_, err = of.Row(key, value)
		}
		if err != nil {
			return err
		}
		ans.Rows++
		if buf = metarpc.AppendRow(buf, key, value); len(buf) < backupBuffer {
			return nil
		}
		return flush()
	})
	if err == nil {
		err = flush()
	}
	if err != nil {
		return ans, err
	}
	if from == nil {
		ans.AtMS, ans.Levels = system.Clock.TimeMs, new(backup.LevelsOf(system.Topology().Protection))
		return ans, nil
	}
	g := of.Group()
	ans.AtMS, ans.Generation, ans.Start = of.Clock.TimeMs, g.Generation, posOf(g.Start)
	if ans.Start.Bucket != from.Bucket || !bytes.Equal(ans.Start.Key, from.Key) {
		return ans, errNoRangeBegins()
	}
	if end := posOf(g.End); end.Bucket != 0 || len(end.Key) > 0 {
		ans.End = &end
		ans.Next, err = e.rangeAfter(ctx, &of.Descriptor)
	}
	return ans, err
}

// rangeAfter returns the group of the range that began at the end of d when d was read. Unavailable: a merge has made
// that unknown.
func (e Exporter) rangeAfter(ctx context.Context, d *metapb.RangeDescriptor) (uint64, error) {
	start, end := posOf(d.Start), posOf(d.End)
	var now *metapb.RangeDescriptor
	next, err := e.descriptorFrom(ctx, &end)
	if err == nil {
		now, err = e.descriptorFrom(ctx, &start)
	}
	if errs.Is(err, errs.Conflict) || (err == nil && (now.Group != d.Group || now.Absorbed != d.Absorbed)) {
		return 0, errs.New(errs.Unavailable, "backup", "", "the range was merged while it was read: begin again")
	}
	return next.GetGroup(), err
}

func posOf(p *metapb.PosPB) backup.Pos { return backup.Pos{Bucket: p.GetBucket(), Key: p.GetKey()} }

func errNoRangeBegins() error {
	return errs.New(errs.Conflict, "metadata", "", "no range begins there: ranges may have been merged meanwhile; run it again")
}

// RangeFrom returns the group of the range that begins at a position, or Conflict if there is none.
func (e Exporter) RangeFrom(ctx context.Context, from *backup.Pos) (topology.GroupID, error) {
	d, err := e.descriptorFrom(ctx, from)
	return topology.GroupID(d.GetGroup()), err
}

// descriptorFrom is like RangeFrom, but returns the descriptor.
func (e Exporter) descriptorFrom(ctx context.Context, from *backup.Pos) (d *metapb.RangeDescriptor, err error) {
	at := topology.Pos{Bucket: storage.BucketID(from.Bucket), Key: storage.Key(from.Key)}
	err = e.Meta.Read(ctx, at.Bucket, at.Key, func(v rangestate.Reader) error {
		if err := v.Check(at); err != nil {
			return err
		}
		info, err := v.Info()
		if d = info.Descriptor; err == nil && info.Bounds.Start != at {
			return errNoRangeBegins()
		}
		return err
	})
	return d, err
}

// EachRow calls fn with all rows of a group as of one moment, no matter which node leads the group.
func (e Exporter) EachRow(ctx context.Context, g topology.GroupID, fn func(key, value []byte) error) error {
	err := e.Groups.ReadSnapshot(ctx, g, func(r pebble.Reader, cut <-chan struct{}) error {
		return metarpc.EachRow(r, g, func(key, value []byte) error {
			select {
			case <-cut:
				return errs.New(errs.Timeout, "backup", "", "the replica stopped: begin again")
			case <-ctx.Done():
				return context.Cause(ctx)
			default:
				return fn(key, value)
			}
		})
	})
	if e.Router != nil && errs.Is(err, errs.NotLeader) {
		return e.Router.Rows(ctx, g, err, fn)
	}
	return err
}
