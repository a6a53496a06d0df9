package core

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"cairn/cluster/controller"
	"cairn/cluster/meta/metaclient"
	"cairn/cluster/meta/sysstate"
	"cairn/s3api/auth/iam"
	"cairn/server/config"
	"cairn/server/keys/escrow"
	"cairn/storage/base/errs"
	"cairn/storage/drive"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/vfsx"
)

// The first start after the installation of a package creates a single-node store, before the operator can say what the
// machine is for. This store is moved aside for a node that joins a cluster, and for the store that the configured
// drives belong to: then the machine was installed again. Nothing must ever have been stored or configured in it, and
// except before a restore, its only drive must be in the data directory. Any other store stays.

// MakeWayForDrives moves an unused single-node store aside if the configured drives belong to another one. Call it
// before RestoreKeyFiles: the root credentials of the unused store would hide those of the drives.
func MakeWayForDrives(ctx context.Context, cfg *config.Config, env Env) error {
	env.SetDefaults()
	return (&Core{cfg: *cfg, env: env}).setUnusedAside(ctx, false)
}

// setUnusedAside moves an unused single-node store aside if the configured drives belong to another one, or if the node
// joins a cluster.
func (c *Core) setUnusedAside(ctx context.Context, joins bool) error {
	id, err := controller.SingleNodeStoreID(c.env.FS, c.cfg.DataDir)
	if err != nil && !joins {
		return nil // the start reports what to do
	}
	if err != nil || id == "" {
		return err
	}
	owner, credentials := c.otherStore(id)
	if owner == "" && !joins {
		return nil
	}
	names := unusedStoreFiles()
	if credentials { // otherwise they stay: they may have been copied from another node
		names = append(names, config.CredentialsFile)
	}
	if owner != "" {
		names = escrow.WithoutRestoredKeys(c.env.FS, &c.cfg, id, names)
	}
	begun, err := controller.IsArchived(c.env.FS, c.cfg.DataDir, id, names[0])
	if err != nil {
		return err
	}
	if !begun {
		if proof, err := c.storeUse(ctx, nil); errs.Is(err, errs.Busy) {
			return err
		} else if err != nil || proof != "" {
			c.env.Logger.Warn("the single-node store in the data directory may be in use, so it stays", "store", id, "has", proof, "err", err)
			return nil
		}
	}
	dir, err := controller.ArchiveUnusedStore(c.env.FS, c.cfg.DataDir, id, names)
	if err == nil {
		c.env.Logger.Warn("moved the unused single-node store in the data directory aside", "directory", dir)
	}
	return err
}

// unusedStoreFiles returns what such a store has in its data directory. Its drives come first, see controller.IsArchived.
func unusedStoreFiles() []string {
	return []string{
		"zone-a", escrow.UsersKey().Name, escrow.EventsKey().Name, escrow.MetadataKey().Name, clockName, damageName, foundName, scrubName,
		roomName, openWritesName, metadataDamageName, metadataScrubName, metadataCheckName, censusName, vfsx.FileKeysName,
	}
}

// makeWayForRestore moves an unused single-node store aside, even if it has already started with the configured drives.
// If it is interrupted, the restore rejects the drives or the data directory as not empty.
func (c *Core) makeWayForRestore(ctx context.Context) error {
	drives, err := c.cfg.DriveList()
	if err != nil {
		return err
	}
	var dirs []string
	for _, d := range drives {
		dirs = append(dirs, d.Path)
	}
	if known, _ := controller.HasDriveIn(c.env.FS, c.cfg.DataDir, dirs); !known || len(c.cfg.Drives) == 0 {
		return c.setUnusedAside(ctx, true)
	}
	id, err := controller.SingleNodeStoreID(c.env.FS, c.cfg.DataDir)
	if err != nil || id == "" {
		return err
	}
	if proof, err := c.storeUse(ctx, dirs); errs.Is(err, errs.Busy) {
		return err
	} else if err != nil || proof != "" {
		return nil // the restore rejects it
	}
	for _, dir := range dirs {
		if err := c.setDriveAside(dir); err != nil {
			return err
		}
	}
	_, err = controller.ArchiveUnusedStore(c.env.FS, c.cfg.DataDir, id, append(unusedStoreFiles(), config.CredentialsFile))
	return err
}

// setDriveAside leaves a directory that counts as an empty drive.
func (c *Core) setDriveAside(dir string) error {
	names, err := c.env.FS.List(dir)
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == "lost+found" || strings.HasPrefix(name, aside.Prefix) })
	_, err = aside.Move(c.env.FS, dir, aside.Name(aside.Replaced, c.env.Now()), names...)
	return err
}

// otherStore returns the store that all configured drives with data belong to, and whether they have a copy of its root
// credentials. "": there is none, or it is the one in the data directory, whose id is given.
func (c *Core) otherStore(here string) (store string, credentials bool) {
	drives, err := c.cfg.DriveList()
	dir, derr := filepath.Abs(c.cfg.DataDir)
	if err != nil || derr != nil {
		return "", false
	}
	var all, dirs []string
	for _, d := range drives {
		all = append(all, d.Path)
	}
	if known, err := controller.HasDriveIn(c.env.FS, dir, all); err != nil || known {
		return "", false
	}
	fs := vfsx.WithTimeouts(c.env.FS, all)
	for _, dir := range all {
		state, id, err := drive.Inspect(fs, dir)
		if err != nil || state != drive.Formatted {
			continue
		}
		if id.StoreID == here || store != "" && id.StoreID != store || !c.cfg.InCluster() && id.Node != "node-1" {
			return "", false // it is the same store, or the start is rejected with the reason
		}
		store, dirs = id.StoreID, append(dirs, dir)
	}
	return store, escrow.HasCopy(fs, dirs, config.CredentialsFile)
}

// storeUse returns what the single-node store in the data directory has in addition to what its first start created, or
// "" if there is nothing. configured are the directories of c.cfg.Drives if the store may have those too, and otherwise nil.
func (c *Core) storeUse(ctx context.Context, configured []string) (proof string, err error) {
	cfg, env, def := c.cfg, c.env, config.Default()
	cfg.Node, cfg.Zone, cfg.Machine, cfg.Join, cfg.JoinToken, cfg.Peers = "", "", "", nil, "", nil
	cfg.ClusterListen, cfg.ClusterAdvertise, cfg.ClusterPlaintext, cfg.SimulateNetwork = "", "", false, ""
	cfg.Drives, cfg.Zones, cfg.DrivesPerZone = nil, def.Zones, def.DrivesPerZone
	drives, err := cfg.DriveList()
	if err != nil {
		return "", err
	}
	if configured != nil {
		cfg.Drives = c.cfg.Drives
	}
	env.MustExist = true
	env.Tune = func(t *Tuning) {
		if c.env.Tune != nil {
			c.env.Tune(t)
		}
		t.Workers = false
	}
	sole, err := Open(ctx, cfg, env)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, sole.Close()) }()
	for _, d := range sole.Controller.DriveStatus() {
		if slices.Contains(configured, filepath.Clean(d.Path)) {
			continue
		}
		if len(drives) != 1 || filepath.Clean(d.Path) != drives[0].Path {
			return "the drive " + d.Path, nil
		}
		beside, err := c.env.FS.List(filepath.Dir(drives[0].Path)) // it is moved as a whole
		if err != nil || len(beside) != 1 {
			return fmt.Sprintf("other files next to the drive: %q", beside), err
		}
	}
	automatic := []string{"kms/b/", "kms/gone/", "usage/", "usagebatch/"} // rows that 'cairn try' leaves behind
	err = metaclient.SysRead(ctx, sole.Meta, func(r pebble.Reader) (err error) {
		proof, err = sysstate.Use(r, func(key string) bool {
			return key == "alarms" || key == "kms/ring" || key == "kms/k/store" || iam.IsAutomaticRow(key) ||
				slices.ContainsFunc(automatic, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
		})
		return err
	})
	return proof, err
}
