package recovery

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"cairn/cluster/controller"
	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/sysstate"
	"cairn/cluster/repairadapter"
	"cairn/proto/metapb"
	"cairn/s3api/kms"
	"cairn/s3api/objects"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage"
	"cairn/storage/chunkio/crypt"
	"cairn/storage/repair"
	"cairn/storage/topology"
)

// Relinker links restored objects to their data on the drives, and releases the data that is left over.
type Relinker struct {
	Controller  *controller.Controller
	Meta        *metaclient.Client
	Objects     *objects.Store
	Keys        *kms.Service
	Rows        repairadapter.Meta
	Cluster     repair.Cluster
	NodeReports func(context.Context, *topology.Topology) map[topology.NodeID]*overview.NodeReport
	// LostOffsite returns how many files that rows name in buckets elsewhere are missing there.
	LostOffsite func(context.Context) (int64, error)

	worker *repair.Relink
}

// relinkMeta implements repair.RelinkMeta.
type relinkMeta struct {
	repairadapter.Meta
	r *Relinker
}

// NewWorker completes cfg and creates the worker that searches the drives. Call it once, before all other methods.
func (r *Relinker) NewWorker(cfg repair.RelinkConfig) *repair.Relink {
	cfg.Meta, cfg.Keys, cfg.Cluster = relinkMeta{r.Rows, r}, relinkKeys{r}, r.Cluster
	r.worker = repair.NewRelink(cfg)
	return r.worker
}

// DrivesComplete reports whether every node responds, and each of its drives is recorded and in use.
func (m relinkMeta) DrivesComplete(ctx context.Context) bool {
	t := m.r.Controller.Topology()
	all := m.r.NodeReports(ctx, t)
	for id, n := range t.Nodes {
		if l := all[id]; n.State != topology.NodeRemoved && (l == nil || l.Lost != "") {
			return false
		}
	}
	for _, l := range all {
		if slices.ContainsFunc(l.Drives, func(d status.Drive) bool { return d.State != topology.DriveActive.String() }) {
			return false
		}
	}
	return true
}

// relinkKeys implements repair.RelinkKeys.
type relinkKeys struct{ r *Relinker }

// SalvageKeys implements repair.RelinkKeys.
func (k relinkKeys) SalvageKeys() (func(crypt.RecoveryKeyName) [][32]byte, error) {
	keys, err := k.r.Keys.SalvageKeys()
	return keys.Find, err
}

func (k relinkKeys) held(ctx context.Context, w *repair.WrittenRow, at crypt.KeyBinding) *objects.Held {
	return &objects.Held{Bucket: at.Owner.Bucket, BucketName: k.r.Meta.BucketNames(ctx)(at.Owner.Bucket), Encryption: w.Encryption, Data: w.Data, Binding: at}
}

// Open implements repair.RelinkKeys.
func (k relinkKeys) Open(ctx context.Context, w *repair.WrittenRow, at crypt.KeyBinding) (*crypt.Key, error) {
	return k.r.Objects.DataKey(ctx, k.held(ctx, w, at))
}

// Seal implements repair.RelinkKeys.
func (k relinkKeys) Seal(ctx context.Context, key *crypt.Key, at crypt.KeyBinding) (*metapb.Seal, error) {
	return k.r.Objects.Sealed(ctx, k.held(ctx, &repair.WrittenRow{}, at), key)
}

// Adopt implements repair.RelinkMeta.
func (m relinkMeta) Adopt(ctx context.Context, pg *metapb.SysPG) error {
	err := m.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_AdoptPgs{AdoptPgs: &metapb.AdoptPGsOp{Pgs: []*metapb.SysPG{pg}}}})
	if err == nil {
		err = m.r.Controller.Renew(ctx)
	}
	return err
}

// Move implements repair.RelinkMeta.
func (m relinkMeta) Move(ctx context.Context, pg *topology.PG, i int, drive, previous storage.DriveID) error {
	next := *pg
	next.Drives, next.Previous, next.DirtySince = slices.Clone(pg.Drives), slices.Clone(pg.Previous), slices.Clone(pg.DirtySince)
	next.Drives[i], next.Previous[i], next.DirtySince[i] = drive, previous, 1
	op := &metapb.UpdatePGOp{Pg: sysstate.PGToRow(&next), IfEpoch: uint64(pg.Epoch)}
	err := m.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_UpdatePg{UpdatePg: op}})
	return cmp.Or(err, m.r.Controller.Renew(ctx))
}

// Relinked implements repair.RelinkMeta.
func (m relinkMeta) Relinked(ctx context.Context, sinceMS int64) error {
	return m.sys(ctx, &metapb.SysCommand{Op: &metapb.SysCommand_Relinked{Relinked: &metapb.RelinkedOp{IfRelinkMs: sinceMS}}})
}

func (m relinkMeta) sys(ctx context.Context, cmd *metapb.SysCommand) error {
	_, err := m.r.Meta.Sys(ctx, cmd)
	return err
}

// progressText returns the progress of the search for data that restored objects lack, or "" if there is no search.
func (r *Relinker) progressText(t *topology.Topology) string {
	s := r.worker.Stats()
	if t.Relink == 0 && !s.Busy {
		return ""
	}
	text := fmt.Sprintf("the metadata was restored from a backup or recovered: cairn is searching the drives for data that was moved or written again since (%d chunks checked, %d objects linked). Some objects may be unreadable until it is done", s.Checked, s.Linked)
	switch p := r.worker.Progress(); {
	case s.Waits:
		text += "; it waits for drives that are down"
	case s.Busy && p.Left >= time.Minute:
		text += fmt.Sprintf("; this pass is %.0f%% done, with about %v left", 100*p.Done, p.Left.Round(time.Minute))
	}
	return text
}

// Warnings returns what is left to do after a restore.
func (r *Relinker) Warnings(t *topology.Topology) []string {
	if t.KeepMS == 0 {
		return nil
	}
	if text := r.progressText(t); text != "" {
		return []string{text}
	}
	return []string{"the metadata was restored from a backup or recovered, or a newer copy of it was given up, so recent writes may be missing. Data that no object names is kept on the drives. 'cairn salvage list DRIVE...' shows it, 'cairn salvage get --output DIRECTORY DRIVE...' copies it, and 'cairn salvage release' deletes it"}
}
