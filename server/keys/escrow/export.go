package escrow

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"cairn/s3api/kms"
	"cairn/server/config"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/codec/seal"
	"cairn/storage/drive"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// StartKeys are the part of an export that a start needs. They open the copy of the secret files on any one drive of
// any node, so an export stays complete when nodes join or these files change. They are empty in an export of single
// keys, or of a release before 0.5.0.
type StartKeys struct {
	Store    string     `json:"store"`
	Secrets  [][]byte   `json:"secrets,omitempty"`   // see sharePlan
	SealKeys []seal.Key `json:"seal_keys,omitempty"` // the operator's, the current one first
	// Files are the key files of the exporting node, in case the copy on its last drive is damaged.
	Files map[string]seal.Key `json:"files,omitempty"`
	Node  string              `json:"node,omitempty"` // that node; "" in a single-node store
}

// startKeysField is the field of an export that contains its StartKeys. Earlier releases ignore it.
const startKeysField = "start"

// StartKeysOf returns the StartKeys of a result of Export. Error: InvalidArgument.
func StartKeysOf(export []byte) (keys StartKeys, err error) {
	var fields map[string]json.RawMessage
	if err = json.Unmarshal(export, &fields); err == nil && fields[startKeysField] != nil {
		err = json.Unmarshal(fields[startKeysField], &keys)
	}
	return keys, errs.Wrap(errs.InvalidArgument, "keys", "export", err)
}

// Export is Prepare and Record, for a caller that cannot say when it has saved the result.
func (k *Keeper) Export(ctx context.Context) ([]byte, error) {
	export, began, secrets, err := k.Prepare(ctx)
	if err != nil {
		return nil, err
	}
	if err := k.Record(ctx, began, secrets); err != nil { // the keys are exported anyway
		k.cfg.Logger.Warn("failed to record key export, 'cairn keys list' will ask for another one", "err", err)
	}
	return export, nil
}

// Prepare returns the master keys and the StartKeys as unencrypted JSON, and the arguments for Record.
func (k *Keeper) Prepare(ctx context.Context) (export []byte, began time.Time, secrets []string, err error) {
	// The store keeps times in whole seconds. A key from the current second would count as newer than the export.
	if now := k.cfg.Now(); !retry.Sleep(ctx, now.Truncate(time.Second).Add(time.Second).Sub(now)) {
		return nil, began, nil, ctx.Err()
	}
	began = k.cfg.Now()
	masters, err := k.cfg.Keys.Export(ctx)
	if err != nil {
		return nil, began, nil, err
	}
	start, err := k.startKeys()
	if err != nil {
		return nil, began, nil, err
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(masters, &fields); err != nil {
		return nil, began, nil, err
	}
	if fields[startKeysField], err = json.Marshal(start); err != nil {
		return nil, began, nil, err
	}
	export, err = json.Marshal(fields)
	return export, began, start.fingerprints(), err
}

// Record notes that a result of Prepare is saved, which ends the warnings about its keys.
func (k *Keeper) Record(ctx context.Context, began time.Time, secrets []string) error {
	if began.After(k.cfg.Now().Add(time.Minute)) { // it would cover keys that do not exist yet
		return errs.New(errs.InvalidArgument, "keys", "export", "its time is in the future")
	}
	if k.cfg.Settings.InCluster() && k.isolated() { // each node has its own secret, and its own export
		last, err := k.cfg.Keys.LastExport(ctx)
		if err != nil {
			return err
		}
		secrets = slices.Compact(slices.Sorted(slices.Values(slices.Concat(secrets, last.Secrets))))
	}
	return k.cfg.Keys.NoteExport(ctx, began, secrets)
}

// Endangers reports whether a file on some disks of a kernel would be lost with a drive or a secret, while another
// drive remains. With several nodes, the others have the keys then.
func (k *Keeper) Endangers(boot string, disks topology.Disks) bool {
	if boot == "" || boot != k.cfg.Boot {
		return false
	}
	shared, remains := disks.Overlaps(k.sealKeyDisks), false
	for _, d := range k.cfg.Controller.WithHardware(k.cfg.Controller.Topology()).SortedDrives() {
		if d.Node != k.cfg.Self {
			return false
		}
		shared = shared || disks.Overlaps(d.Hardware.Disks) || disks.Overlaps(d.Hardware.DataDir)
		remains = remains || !disks.Overlaps(d.Hardware.Disks)
	}
	return shared && remains
}

// startKeys leaves out keys that are lost already, so that the others can still be saved.
func (k *Keeper) startKeys() (_ *StartKeys, err error) {
	lost := func(err error) bool { return errs.Is(err, errs.NotFound) || errs.Is(err, errs.Corrupt) }
	s := &StartKeys{Store: k.cfg.Controller.StoreID(), Files: map[string]seal.Key{}}
	files := []KeyFile{MetadataKey(), UsersKey(), EventsKey()}
	if k.cfg.Settings.InCluster() {
		s.Node, files = string(k.cfg.Self), files[:1]
	}
	if s.Secrets, err = k.copySecrets(); err != nil && !lost(err) {
		return nil, err
	}
	for _, file := range files {
		if key, err := k.localKey(file, false); err == nil {
			s.Files[file.Name] = key
		} else if !lost(err) {
			return nil, err
		}
	}
	s.SealKeys, err = k.sealKeys()
	return s, err
}

func (s *StartKeys) fingerprints() (all []string) {
	for _, secret := range s.Secrets {
		all = append(all, secretID(secret))
	}
	for _, key := range s.SealKeys {
		all = append(all, kms.Fingerprint(key))
	}
	return all
}

// CheckDrives returns InvalidArgument unless cfg has drives, and all of them belong to the exported store.
func (s *StartKeys) CheckDrives(fs vfsx.FS, cfg *config.Config) error {
	dirs, err := driveDirs(fs, cfg)
	if err != nil {
		return err
	}
	fs = vfsx.WithTimeouts(fs, dirs)
	found := false
	for _, dir := range dirs {
		id, err := drive.ReadIdentity(fs, dir)
		if err != nil {
			continue
		}
		if id.StoreID != s.Store {
			return errs.Newf(errs.InvalidArgument, "keys", dir, "the drive belongs to store %s, but the export to store %s: use the export of this store", id.StoreID, s.Store)
		}
		found = true
	}
	if !found {
		return errs.New(errs.InvalidArgument, "keys", "", "no drive of the store was found: mount the drives, and specify the server's configuration file or flags")
	}
	return nil
}

// MissingSealKey returns the fingerprint of the operator's seal key that the drives were last used with, if the export
// lacks it. Otherwise, it returns "".
func (s *StartKeys) MissingSealKey(fs vfsx.FS, cfg *config.Config) (string, error) {
	dirs, err := driveDirs(fs, cfg)
	if err != nil {
		return "", err
	}
	newest := shareCopy{Version: -1}
	for _, f := range readShares(vfsx.WithTimeouts(fs, dirs), dirs) {
		if len(f.Copies) > 0 && f.Copies[0].Version > newest.Version {
			newest = f.Copies[0]
		}
	}
	if slices.Contains(s.fingerprints(), newest.SealKey) {
		return "", nil
	}
	return newest.SealKey, nil
}

// Restore is RestoreKeyFiles with an export instead of the missing shares. It needs no running server. Errors: those of
// CheckDrives and of the data directory.
func (s *StartKeys) Restore(fs vfsx.FS, cfg *config.Config) (out RestoreResult, err error) {
	if err := s.CheckDrives(fs, cfg); err != nil {
		return out, err
	}
	if out, err = restoreKeyFiles(fs, cfg, nil, s); err != nil {
		return out, err
	}
	if cfg.InCluster() && s.Node != cfg.Node || !cfg.InCluster() && s.Node != "" {
		return out, nil
	}
	for _, file := range []KeyFile{MetadataKey(), UsersKey(), EventsKey()} {
		key, saved := s.Files[file.Name]
		if _, err := ReadKey(fs, cfg, file); !saved || !errs.Is(err, errs.NotFound) {
			continue
		}
		if err := CreateKeyFile(fs, cfg.DataDir, file.Name, key[:]); err != nil {
			return out, err
		}
		out.Restored = append(out.Restored, file.Name)
		out.Lost = slices.DeleteFunc(out.Lost, func(name string) bool { return name == file.Name })
	}
	return out, nil
}

// Import restores the keys of an export in a running store.
func (k *Keeper) Import(ctx context.Context, export []byte) (kms.Imported, error) {
	restored, err := k.importUsersKey(ctx, export)
	if err != nil {
		return kms.Imported{}, err
	}
	out, err := k.cfg.Keys.Import(ctx, export)
	out.Ring = out.Ring || restored
	return out, err
}

// importUsersKey restores the key files of a single-node store that runs without them. An export of a release before
// 0.5.0 lacks them, so its master keys get a new seal key. The drives keep their copies of the lost one.
func (k *Keeper) importUsersKey(ctx context.Context, export []byte) (restored bool, err error) {
	if _, err := k.localKey(UsersKey(), false); k.cfg.Settings.InCluster() || !errs.Is(err, errs.NotFound) {
		return false, nil
	}
	start, err := StartKeysOf(export)
	if err != nil {
		return false, err
	}
	if start.Store == k.cfg.Controller.StoreID() {
		out, err := start.Restore(k.cfg.FS, k.cfg.Settings)
		return slices.Contains(out.Restored, UsersKey().Name), err
	}
	if own, err := k.sealKeys(); err != nil || len(own) > 0 {
		return false, err
	}
	if _, err := k.localKey(UsersKey(), true); !errs.Is(err, errs.Corrupt) { // the drives may have returned
		return false, err
	}
	if err := k.cfg.Keys.CheckOwnExport(ctx, export); err != nil {
		return false, err
	}
	k.cfg.Logger.Warn("generating a new seal key for an export of an earlier release, which cannot restore the secrets of users")
	key := seal.NewKey()
	return false, CreateKeyFile(k.cfg.FS, k.cfg.Settings.DataDir, UsersKey().Name, key[:])
}
