package core

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"cairn/cluster/controller"
	"cairn/cluster/meta/sysstate"
	"cairn/proto/metapb"
	"cairn/server/config"
	"cairn/server/events/target/catalog"
	"cairn/server/recovery/backup"
	"cairn/server/recovery/offsite/restore"
	"cairn/server/replication/failover"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/codec/seal"
	"cairn/storage/topology"
)

// RestoreStore creates a store in empty directories from a round of a repository. Its data stays there until a server has
// started. It works in three steps, during which no server starts in these directories:
//
//  1. It creates an empty single-node store, which chooses the placement groups and levels for these drives.
//  2. controller.Restore replaces the metadata with that of the round, merged with those choices.
//  3. It opens the store without background work, seals the keys again, isolates it, and registers the repository.
//
// With the settings of a cluster's first node, the first start converts the store. After an error, the call can be repeated.
func RestoreStore(ctx context.Context, cfg config.Config, env Env, o restore.Options) (restore.Result, error) {
	env.SetDefaults()
	r := &storeRestore{env: env, options: &o, grows: cfg.InCluster()}
	if err := r.configure(cfg); err != nil {
		return restore.Result{}, err
	}
	var err error
	if r.archive, err = restore.Open(ctx, &o, env.DialSite, env.Now); err != nil {
		return restore.Result{}, err
	}
	defer r.archive.Close()
	if err := r.readRound(ctx); err != nil {
		return restore.Result{}, err
	}
	if restore.CheckFinished(env.FS, r.cfg.DataDir) == nil && !o.Drill { // a package has created one at its installation
		if err := (&Core{cfg: r.cfg, env: env}).makeWayForRestore(ctx); err != nil {
			return restore.Result{}, err
		}
	}
	defer r.dirs.Close()
	if err := r.dirs.Begin(r.result.Store, o.Drill); err != nil {
		return restore.Result{}, err
	}
	if err := r.withStore(ctx, r.readEmptyStore); err != nil {
		if ctx.Err() == nil { // the drives were rejected
			err = errors.Join(err, r.dirs.Undo())
		}
		return restore.Result{}, err
	}
	if err := r.load(ctx); err != nil {
		return restore.Result{}, err
	}
	if err := r.withStore(ctx, r.takeOver); err != nil {
		return restore.Result{}, err
	}
	if err := errors.Join(r.writeRoot(), r.writeAccounts()); err != nil {
		return restore.Result{}, err
	}
	return r.result, r.dirs.Finish()
}

// storeRestore is the state of RestoreStore.
type storeRestore struct {
	cfg     config.Config // of a single-node store
	env     Env
	options *restore.Options
	grows   bool // other nodes will join

	dirs       restore.Directories
	archive    *restore.Archive
	round      *restore.Round
	secrets    roundSecrets
	transplant sysstate.Transplant
	result     restore.Result
}

func (r *storeRestore) note(format string, args ...any) {
	r.result.Notes = append(r.result.Notes, fmt.Sprintf(format, args...))
}

// configure derives the single-node store from the settings of a server.
func (r *storeRestore) configure(cfg config.Config) (err error) {
	switch {
	case cfg.InCluster() && r.options.Drill:
		return errs.New(errs.InvalidArgument, "restore", "", "a drill is no node of a cluster: leave out --node and the other flags of a cluster")
	case cfg.InCluster() && !cfg.ClusterInit:
		return errs.New(errs.InvalidArgument, "restore", "", "these settings are for a node that joins a cluster. Restore only the first "+
			"node, with --cluster-init instead of --join-token or --peers. Start it in the same way, and then let the others join")
	}
	cfg.Node, cfg.Zone, cfg.Machine, cfg.ClusterInit, cfg.Join, cfg.JoinToken, cfg.Peers = "", "", "", false, nil, "", nil
	cfg.ClusterListen, cfg.ClusterAdvertise, cfg.ClusterPlaintext, cfg.SimulateNetwork = "", "", false, ""
	if cfg.DataDir, err = filepath.Abs(cfg.DataDir); err != nil {
		return err
	}
	r.cfg, r.dirs = cfg, restore.Directories{FS: r.env.FS, DataDir: cfg.DataDir}
	drives, err := cfg.DriveList()
	for _, d := range drives {
		r.dirs.Drives = append(r.dirs.Drives, d.Path)
	}
	return err
}

// readRound chooses the round, and the ID of the store. A new ID makes all surviving drives and nodes foreign, and keeps
// other stores from taking this one for the original.
func (r *storeRestore) readRound(ctx context.Context) (err error) {
	if r.round, err = r.archive.Round(ctx, r.options.Round, r.options.Before); err != nil {
		return err
	}
	if err := json.Unmarshal(r.round.Secrets, &r.secrets); err != nil {
		return errs.Wrap(errs.Corrupt, "restore", r.round.Name.Label(), err)
	}
	r.result = restore.Result{
		Round: r.round.Name.Label(), AsOf: r.round.Began, Versions: r.round.Totals.Versions,
		Bytes: r.round.Totals.Bytes, Notes: r.round.Notes, Accounts: r.secrets.missingAccounts(&r.cfg), Region: r.secrets.Region,
	}
	if !r.options.Drill {
		r.result.HomeBytes = r.round.HomeBytes()
		r.noteSettings()
	}
	var id [16]byte
	_, err = io.ReadFull(r.env.Rand, id[:])
	r.result.Store = hex.EncodeToString(id[:])
	return err
}

// noteSettings says what the operator must set again.
func (r *storeRestore) noteSettings() {
	if own, _ := r.cfg.SealKeys(); r.secrets.HasSealKey && len(own) == 0 {
		r.note("The original had your own seal key, but this store uses a generated one. To change that, see docs/guides/encryption-keys.md.")
	}
	if r.secrets.Region != r.cfg.Region {
		r.note("The original was in region %s: start the server with --region %[1]s.", r.secrets.Region)
	}
	if l := r.round.System().Levels; l != nil && l.Level != "" && l.Level != string(topology.LevelAuto) {
		r.note("The original had the protection level %s. This store has the default for its drives, until you run 'cairn protect'.", l.Level)
	}
	if r.round.SharesBuckets {
		r.note("The original had a standby, was one, or had buckets with a home site. This store is independent, and accepts writes " +
			"to all its buckets. To pair it again, see docs/guides/offsite-restore.md.")
	}
}

// withStore calls fn with the store, which runs without background work.
func (r *storeRestore) withStore(ctx context.Context, fn func(context.Context, *Core) error) error {
	env := r.env
	env.restoredSeals = append([]seal.Key{}, r.secrets.Seals...)
	env.Tune = func(t *Tuning) {
		if r.env.Tune != nil {
			r.env.Tune(t)
		}
		t.Workers, t.Controller.StoreID = false, r.result.Store
	}
	c, err := Open(ctx, r.cfg, env)
	if err != nil {
		return err
	}
	return errors.Join(fn(ctx, c), c.Close())
}

// awaitSpace returns the space of a store that has just started, or nil if its file systems report none.
func awaitSpace(ctx context.Context, c *Core) *status.Space {
	const pause, patience = 100 * time.Millisecond, 10 * time.Second
	for waited := time.Duration(0); ; waited += pause {
		if space := c.Status(ctx).Space; space != nil || waited >= patience || !retry.Sleep(ctx, pause) {
			return space
		}
	}
}

// checkSpace rejects drives that are too small for the data, unless other nodes will join.
func (r *storeRestore) checkSpace(ctx context.Context, c *Core) error {
	if r.result.HomeBytes == 0 {
		return nil
	}
	space := awaitSpace(ctx, c)
	if space == nil || space.UsableBytes >= r.result.HomeBytes {
		return nil
	}
	need, have := status.Bytes(r.result.HomeBytes), status.Bytes(space.UsableBytes)
	if !r.grows {
		return errs.Newf(errs.DriveFull, "restore", "", "the round has %s of data, but these drives can store only %s: "+
			"add drives, or use --read-only to fetch a part", need, have)
	}
	r.note("The round has %s of data, but this node can store only %s. Let the other nodes join right after its start.", need, have)
	return nil
}

// readEmptyStore checks the space of the new store, and reads what it contributes to the metadata.
func (r *storeRestore) readEmptyStore(ctx context.Context, c *Core) error {
	if err := r.checkSpace(ctx, c); err != nil {
		return err
	}
	key, err := c.eventKey(true)
	if err != nil {
		return err
	}
	r.transplant.Target = func(t *metapb.SysTarget) { resealTarget(t, r.secrets.TargetKeys, &key) }
	var rows bytes.Buffer
	if _, err := c.BackupRows(ctx, nil, &rows, func() {}); err != nil {
		return err
	}
	return restore.EachRow(rows.Bytes(), r.transplant.AddNew)
}

// resealTarget does not change secrets that no key opens: sending to the target reports the error, as in the original.
func resealTarget(t *metapb.SysTarget, former []seal.Key, next *seal.Key) {
	for _, key := range former {
		if secrets, err := catalog.Unseal(key, t); err == nil {
			for _, s := range t.Secrets {
				s.Sealed = catalog.Seal(*next, t.Name, s.Name, secrets[s.Name])
			}
			return
		}
	}
}

// load replaces the metadata of the empty store.
func (r *storeRestore) load(ctx context.Context) error {
	c := &Core{cfg: r.cfg, env: r.env}
	c.cfg.Drives = slices.Clone(c.cfg.Drives)
	tune, err := c.tuning()
	if err != nil {
		return err
	}
	if r.env.Tune != nil {
		r.env.Tune(&tune)
	}
	tune.Controller.Drive = c.openDrives(&tune)
	source := restore.Source{Round: r.round, StoreID: r.result.Store, Transplant: &r.transplant}
	source.ChangeBucket = func(b *metapb.SysBucket) { failover.DetachRestored(b, r.env.Now().UnixMilli()) }
	o := controller.RestoreOptions{Raft: tune.Raft, Replace: true}
	if total := source.Bytes(); r.options.Progress != nil {
		o.Progress = func(bytes int64) { r.options.Progress(backup.Progress{Bytes: bytes, Of: total}) }
	}
	done, err := controller.Restore(ctx, tune.Controller, source, o)
	if err != nil {
		return err
	}
	r.result.Buckets = done.Buckets
	return r.dirs.DropReplaced(done.Aside)
}
