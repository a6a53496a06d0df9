package multiraft

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// spoolDir is the subdirectory of a drive's directory for streams that were received but not installed yet.
const spoolDir = "raftspool"

// installBatch is the size of the batches that write an install's rows. It is small compared to a memtable.
const installBatch = 1 << 20

// pendingInstall is a complete and synced snapshot in the spool that waits for raft to restore it.
type pendingInstall struct {
	id     string
	header streamHeader
	spool  string
}

// receive receives a snapshot stream from a leader: it writes the stream to the spool, makes raft accept it and
// installs it. raft only gets a token to copy, so only the replacement of the rows blocks its main loop.
//
// TrailingLogs is at least ProposalsMax. So the entries that only a deposed leader has in its log end before any
// snapshot that is sent to it. raft could not handle a log that extends beyond a snapshot and contradicts it.
func (r *replica) receive(ctx context.Context, args *raft.InstallSnapshotRequest, data io.Reader) (*raft.InstallSnapshotResponse, error) {
	if !r.installing.CompareAndSwap(false, true) {
		return nil, errs.New(errs.Busy, "multiraft.install", string(r.id), "another snapshot is being received")
	}
	defer r.installing.Store(false)
	term := r.raft.CurrentTerm()
	if args.Term < term {
		return &raft.InstallSnapshotResponse{Term: term}, nil
	}
	if max(r.applied.Load(), r.markerPoint().Index) >= args.LastLogIndex {
		// The snapshot is late or a duplicate: the replica already has all of it.
		return &raft.InstallSnapshotResponse{Term: term, Success: true}, nil
	}
	space := r.claimSnapshotSpace()
	defer space.release()
	p, err := r.spool(ctx, args, data, space)
	if err != nil {
		return nil, err
	}
	release, err := r.admitInstall(p.header)
	if err != nil {
		_ = r.ds.d.FS.Remove(r.ds.path(spoolDir, p.spool))
		return nil, err
	}
	defer release()
	r.snapMu.Lock()
	defer r.snapMu.Unlock()
	r.pending.Store(p)
	defer func() {
		r.pending.Store(nil)
		// After an install, the file is already gone. If the replica failed, the next start needs it.
		if !r.isCut.Load() {
			_ = r.ds.d.FS.Remove(r.ds.path(spoolDir, p.spool))
		}
	}()
	req := *args
	req.LastLogIndex, req.LastLogTerm = p.header.Point.Index, p.header.Point.Term
	req.Size = int64(len(p.id))
	resp, err := r.deliver(r.ctx, &req, strings.NewReader(p.id)) // not ctx: this function must not return while raft still uses the snapshot
	if err != nil {
		return nil, err
	}
	return resp.(*raft.InstallSnapshotResponse), nil
}

// spool writes a stream to the drive, checks that it is complete and matches args, and syncs it.
func (r *replica) spool(ctx context.Context, args *raft.InstallSnapshotRequest, data io.Reader,
	space snapshotSpace) (*pendingInstall, error) {
	fs := r.ds.d.FS
	if err := space.check(0); err != nil {
		return nil, err
	}
	name := fmt.Sprintf("%s-%d-%d", r.id, args.LastLogIndex, r.h.spools.Add(1))
	p := &pendingInstall{id: installPrefix + name, spool: name}
	if err := errors.Join(fs.MkdirAll(r.ds.path(spoolDir), vfsx.PrivateDir), syncDir(fs, r.ds.d.Dir)); err != nil {
		return nil, errs.Wrap(errs.DriveFailed, "multiraft.spool", r.ds.d.Dir, err)
	}
	path := r.ds.path(spoolDir, name)
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, errs.Wrap(errs.DriveFailed, "multiraft.spool", path, err)
	}
	w := bufio.NewWriterSize(f, 256<<10)
	copied := io.TeeReader(data, w)
	var taken int64
	err = readStream(copied, func(h streamHeader) error {
		p.header = h
		if h.Group != r.g.id || h.Point.Index != args.LastLogIndex || h.Point.Term != args.LastLogTerm {
			return errs.New(errs.Corrupt, "multiraft.spool", path, "the stream differs from its announcement")
		}
		return r.checkInstall(h) // otherwise, it would be rejected only after all data has arrived
	}, func(block []byte) error {
		if err := p.header.checkRows(block); err != nil {
			return err
		}
		taken += int64(len(block))
		if err := space.check(taken); err != nil {
			return err
		}
		return ctx.Err()
	})
	if err == nil {
		err = w.Flush()
	}
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		err = syncDir(fs, r.ds.path(spoolDir))
	}
	if err != nil {
		_ = fs.Remove(path)
		return nil, err
	}
	return p, nil
}

// applyInstall replaces the state with the contents of the spool. raft does not apply entries in the meantime.
func (r *replica) applyInstall(p *pendingInstall) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	if r.isCut.Load() { // another group may have taken over its rows
		return errGone("multiraft.install", r.id)
	}
	r.reading.Lock() // no reader sees a partial state
	defer r.reading.Unlock()
	old, err := r.sm.Spans(r.ds.db())
	if err != nil {
		return err
	}
	in := install{Format: rowFormat, Spool: p.spool, Spans: append(old, p.header.Spans...)}
	replaced, err := r.absorbOverlapped(p.header)
	if err != nil {
		return err
	}
	err = r.ds.update(func(b *pebble.Batch) error {
		return errors.Join(r.clearAbsorbed(b, replaced), b.Set(rowKey(r.g.id, rowInstall), encodeRow(in), nil))
	})
	if err != nil {
		return err
	}
	r.destroyAbsorbed()
	if err := r.runInstall(in); err != nil {
		return err
	}
	r.sm.Reset()
	m := p.header.marker()
	r.mu.Lock()
	r.mu.marker = m
	r.mu.Unlock()
	r.appliedPoint, r.configIndex = m.Point, m.Config.Index
	r.sinceMarker = 0
	r.applied.Store(m.Point.Index)
	if err := r.readTime(); err != nil {
		return err
	}
	r.g.poke()
	r.h.spawn(r.missing)
	return nil
}

// runInstall does what an install's row describes, or repeats it after a crash. No entry of the group may be applied
// until it is finished, and the row is durable before it begins.
func (r *replica) runInstall(in install) error {
	path := r.ds.path(spoolDir, in.Spool)
	head, err := r.replaceRows(in, path)
	if err != nil {
		return err
	}
	m := head.marker()
	err = r.ds.update(func(b *pebble.Batch) error {
		return errors.Join(
			b.Set(rowKey(r.g.id, rowMarker), encodeRow(m), nil),
			b.Set(rowKey(r.g.id, rowApplied), encodeApplied(m.Point), nil),
			b.Set(rowKey(r.g.id, rowConfig), encodeRow(m.Config), nil))
	})
	if err != nil {
		return err
	}
	// The log's entries up to the snapshot may contradict it and must not be sent to other replicas.
	if first, _ := r.view.FirstIndex(); first != 0 && first <= m.Point.Index {
		if err := r.view.DeleteRange(first, m.Point.Index); err != nil {
			return err
		}
	}
	err = r.ds.update(func(b *pebble.Batch) error { return b.Delete(rowKey(r.g.id, rowInstall), nil) })
	if err != nil {
		return err
	}
	r.ds.removeSpool(in.Spool)
	return nil
}

// replaceRows clears the spans and writes the rows from the spool. None of this has to be durable yet.
func (r *replica) replaceRows(in install, path string) (streamHeader, error) {
	head := new(streamHeader) // not read if Do returns early, because the function may still write to it
	err := r.ds.state.DoUnpaced("multiraft.install", func(db *pebble.DB) error {
		f, err := r.ds.d.FS.Open(path)
		if err != nil {
			return errs.Wrap(errs.Corrupt, "multiraft.install", path, err)
		}
		defer f.Close()
		b := db.NewBatch()
		defer func() { _ = b.Close() }()
		for _, s := range in.Spans {
			if err := b.DeleteRange(s.Start, s.End, nil); err != nil {
				return err
			}
		}
		set := func(k, v []byte) error { return b.Set(k, v, nil) }
		err = readStream(f, func(h streamHeader) error {
			*head = h
			return nil
		}, func(block []byte) error {
			if err := eachRow(block[1:], set); err != nil {
				return err
			}
			if b.Len() < installBatch {
				return nil
			}
			if err := b.Commit(pebble.NoSync); err != nil {
				return err
			}
			err := b.Close()
			b = db.NewBatch()
			return err
		})
		if err != nil {
			return err
		}
		return b.Commit(pebble.NoSync)
	})
	if err != nil {
		return streamHeader{}, err
	}
	return *head, nil
}

// clearSpool removes streams that no install refers to.
func (ds *driveStore) clearSpool() {
	unused, err := unlessFailed(ds, func(db *pebble.DB) ([]string, error) {
		names, err := ds.d.FS.List(ds.path(spoolDir))
		if err != nil {
			return nil, err
		}
		err = eachGroupRow(db, func(_ topology.GroupID, kind byte, value []byte) error {
			if kind != rowInstall {
				return nil
			}
			var in install
			err := parseRow(value, &in)
			names = slices.DeleteFunc(names, func(name string) bool { return name == in.Spool })
			return err
		})
		return names, err
	})
	if err != nil {
		return
	}
	for _, name := range unused {
		ds.removeSpool(name)
	}
}

func syncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
