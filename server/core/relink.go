package core

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"cairn/cluster"
	"cairn/cluster/rangestate"
	"cairn/cluster/sysstate"
	"cairn/proto/metapb"
	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/crypt"
	"cairn/storage/errs"
	"cairn/storage/repair"
)

// relinkMeta implements repair.RelinkMeta.
type relinkMeta struct {
	ranges
	c *Core
}

// makeRelink creates the worker that links restored objects to their data on the drives.
func (c *Core) makeRelink(m ranges, heldMax int) *repair.Relink {
	cfg := repair.RelinkConfig{Meta: relinkMeta{m, c}, Keys: relinkKeys{c}, Bodies: c.Bodies, Crypt: c.Crypt, Topology: c.Controller.Topology, Stores: c.store, Complete: c.drivesComplete, Logger: c.env.Logger, HeldMax: heldMax}
	if c.node != nil {
		cfg.Here = c.leadsSystem
	}
	return repair.NewRelink(cfg)
}

// drivesComplete reports whether every node responds, and each of its drives is recorded and in use.
func (c *Core) drivesComplete(ctx context.Context) bool {
	t := c.Controller.Topology()
	all := c.looks(ctx, t)
	for id, n := range t.Nodes {
		if l := all[id]; n.State != cluster.NodeRemoved && (l == nil || l.Lost != "") {
			return false
		}
	}
	for _, l := range all {
		if slices.ContainsFunc(l.Drives, func(d status.Drive) bool { return d.State != cluster.DriveActive.String() }) {
			return false
		}
	}
	return true
}

// Written implements repair.RelinkMeta and repair.ReencoderMeta.
func (m ranges) Written(ctx context.Context, owner storage.Owner) (w repair.WrittenRow, err error) {
	err = m.meta.Read(ctx, owner.Bucket, owner.Key, func(v rangestate.Reader) error {
		w = repair.WrittenRow{}
		_, holder, err := v.FindHolder(owner, storage.ChunkID{})
		if err != nil || holder == nil {
			return err
		}
		if holder.UploadSeq != 0 {
			part, err := v.Part(owner.Bucket, owner.Key, storage.Seq(holder.UploadSeq), int(holder.Part))
			if err != nil {
				return err
			}
			a, tiering, err := objectOfUpload(v, owner, holder.UploadSeq)
			w = repair.WrittenRow{Row: holder, Data: part.Data, Class: objects.PlacementClass(a, tiering), Size: part.Size, ETag: part.Etag}
			if part.GetData().GetSeal() != nil {
				w.Encryption = a.GetEncryption()
			}
			return err
		}
		row, err := v.VersionBySeq(owner.Bucket, owner.Key, storage.Seq(holder.VersionSeq))
		if err == nil {
			a := row.GetAttributes()
			w = repair.WrittenRow{Row: holder, Data: row.Data, Class: objects.PlacementClass(a, row.GetTiering()), Size: row.Size, ETag: rangestate.ContentETag(row), Encryption: a.GetEncryption()}
		}
		return err
	})
	if isRemoved(err) {
		return repair.WrittenRow{}, nil
	}
	return w, err
}

// isRemoved reports whether a read has failed because its row no longer exists.
func isRemoved(err error) bool {
	switch errs.KindOf(err) {
	case errs.NoSuchKey, errs.NoSuchVersion, errs.NoSuchUpload, errs.NoSuchBucket, errs.InvalidPart, errs.NotFound:
		return err != nil
	}
	return false
}

// objectOfUpload returns the attributes and the tiering of the object that an upload has created or will create.
func objectOfUpload(v rangestate.Reader, owner storage.Owner, upload uint64) (*metapb.Attributes, *metapb.Tiering, error) {
	after := (*storage.VersionID)(nil)
	for key := ""; ; {
		page, err := v.ListVersions(owner.Bucket, string(owner.Key), "", key, after, listedVersions)
		if err != nil {
			return nil, nil, err
		}
		for _, listed := range page.Rows {
			if listed.Key != owner.Key {
				break // those of the key itself come first
			}
			row, err := v.VersionBySeq(owner.Bucket, owner.Key, storage.Seq(listed.Row.Seq))
			if err != nil && !isRemoved(err) { // the caller must not take the object for one without a class
				return nil, nil, err
			}
			if row.GetData().GetUploadSeq() == upload {
				return row.GetAttributes(), row.GetTiering(), nil
			}
		}
		if key, after = page.NextKey, page.NextVersion; !page.Truncated || key != string(owner.Key) {
			break
		}
	}
	page, err := v.ListUploads(owner.Bucket, string(owner.Key), "", "", 0, listedVersions)
	for _, u := range page.Uploads {
		if u.Key == owner.Key && u.Row.Seq == upload {
			return u.Row.GetAttributes(), nil, nil
		}
	}
	return nil, nil, err
}

const listedVersions = 1000

// relinkKeys implements repair.RelinkKeys.
type relinkKeys struct{ c *Core }

// SalvageKeys implements repair.RelinkKeys.
func (k relinkKeys) SalvageKeys() (func(crypt.RecoveryKeyName) [][32]byte, error) {
	keys, err := k.c.Keys.SalvageKeys()
	return keys.Find, err
}

func (k relinkKeys) held(ctx context.Context, w *repair.WrittenRow, at crypt.KeyBinding) *objects.Held {
	return &objects.Held{Bucket: at.Owner.Bucket, BucketName: k.c.bucketNames(ctx)(at.Owner.Bucket), Encryption: w.Encryption, Data: w.Data, Binding: at}
}

// Open implements repair.RelinkKeys.
func (k relinkKeys) Open(ctx context.Context, w *repair.WrittenRow, at crypt.KeyBinding) (*crypt.Key, error) {
	return k.c.Objects.DataKey(ctx, k.held(ctx, w, at))
}

// Seal implements repair.RelinkKeys.
func (k relinkKeys) Seal(ctx context.Context, key *crypt.Key, at crypt.KeyBinding) (*metapb.Seal, error) {
	return k.c.Objects.Sealed(ctx, k.held(ctx, &repair.WrittenRow{}, at), key)
}

// Adopt implements repair.RelinkMeta.
func (m relinkMeta) Adopt(ctx context.Context, pg *metapb.SysPG) error {
	err := m.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_AdoptPgs{AdoptPgs: &metapb.AdoptPGsOp{Pgs: []*metapb.SysPG{pg}}}})
	if err == nil {
		err = m.c.Controller.Renew(ctx)
	}
	return err
}

// Move implements repair.RelinkMeta.
func (m relinkMeta) Move(ctx context.Context, pg *cluster.PG, i int, drive, previous storage.DriveID) error {
	next := *pg
	next.Drives, next.Previous, next.DirtySince = slices.Clone(pg.Drives), slices.Clone(pg.Previous), slices.Clone(pg.DirtySince)
	next.Drives[i], next.Previous[i], next.DirtySince[i] = drive, previous, 1
	op := &metapb.UpdatePGOp{Pg: sysstate.PGToRow(&next), IfEpoch: uint64(pg.Epoch)}
	err := m.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_UpdatePg{UpdatePg: op}})
	return cmp.Or(err, m.c.Controller.Renew(ctx))
}

// Relinked implements repair.RelinkMeta.
func (m relinkMeta) Relinked(ctx context.Context, sinceMS int64) error {
	return m.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_Relinked{Relinked: &metapb.RelinkedOp{IfRelinkMs: sinceMS}}})
}

func (m relinkMeta) sys(ctx context.Context, cmd *metapb.SysCommand) error {
	_, err := m.meta.Sys(ctx, cmd)
	return err
}

// relinking returns the progress of the search for data that restored objects lack, or "" if there is no search.
func (c *Core) relinking(t *cluster.Topology) string {
	s := c.Repair.Relink.Stats()
	if t.Relink == 0 && !s.Busy {
		return ""
	}
	text := fmt.Sprintf("the metadata was restored from a backup or recovered: cairn is searching the drives for data that was moved or written again since (%d chunks checked, %d objects linked). Some objects may be unreadable until it is done", s.Checked, s.Linked)
	switch {
	case t.Format < cluster.Format3:
		text += "; it begins when the upgrade is final ('cairn cluster finalize')"
	case s.Waits:
		text += "; it waits for drives that are down"
	}
	return text
}
