package escrow

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	iofs "io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"cairn/cluster/controller"
	"cairn/cluster/net/pki"
	"cairn/proto/metapb"
	"cairn/server/config"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/storage/drive"
	"cairn/storage/drive/mirrored"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// RestoreResult lists the secret files of a data directory that were missing, damaged or outdated, and what became of them.
type RestoreResult struct {
	Restored []string // from the copies on the drives
	Lost     []string // the drives have a copy of them, which cannot be opened
	Why      string   // why the copy cannot be opened
	Outdated bool     // node.pem is still there, although its CA was retired. It is among the lost files
}

// RestoreKeyFiles restores the secret files that are missing in the data directory, from the copies on the drives. It
// must run before anything that generates such a file. Of existing files, it changes only damaged ones (see
// isDamaged), and a node.pem of a retired CA. others are files keys.share of other nodes: a cluster whose nodes have all
// lost their data directories needs them. Errors: those of the data directory, and Corrupt (others).
func RestoreKeyFiles(fs vfsx.FS, cfg *config.Config, others [][]byte) (out RestoreResult, err error) {
	var more []*shareFile
	for _, b := range others {
		f, err := decodeShares(b)
		if err != nil {
			return out, err
		}
		more = append(more, f)
	}
	return restoreKeyFiles(fs, cfg, more, &StartKeys{})
}

func restoreKeyFiles(fs vfsx.FS, cfg *config.Config, more []*shareFile, saved *StartKeys) (out RestoreResult, err error) {
	dirs, err := driveDirs(fs, cfg)
	if err != nil {
		return out, err
	}
	fs = vfsx.WithTimeouts(fs, dirs)
	if restored, err := restorePlainNode(fs, cfg, dirs); err != nil {
		return out, err
	} else if restored {
		out.Restored = append(out.Restored, nodeFileName)
	}
	files := readShares(fs, dirs)
	if slices.ContainsFunc(files, func(f *shareFile) bool { return f.Store != files[0].Store || f.Node != files[0].Node }) {
		return out, nil // the start is rejected with the reason
	}
	own, sealErr := cfg.SealKeys()
	own = slices.Concat(own, saved.SealKeys)
	found := openCopies(files, more, slices.Concat(secretsIn(fs, cfg.DataDir), saved.Secrets), own)
	if len(found) > 0 {
		out.Restored = append(out.Restored, repairSecretFiles(fs, cfg.DataDir, &found[0].saved)...)
	}
	missing, err := missingFiles(fs, cfg.DataDir, files)
	retired := retiredAuthorities(files)
	if out.Outdated = hasRetiredIdentity(fs, cfg.DataDir, retired); out.Outdated {
		missing = append(missing, IdentityFile)
	}
	if err != nil || len(missing) == 0 {
		return out, err
	}
	if sealErr != nil {
		return out, sealErr
	}
	for _, name := range missing {
		i := slices.IndexFunc(found, func(o openedCopy) bool {
			return o.saved.Files[name] != nil && (name != IdentityFile || !isRetired(o.saved.Files[name], retired))
		})
		if i < 0 {
			out.Lost, out.Why = append(out.Lost, name), missingToOpen(files, more, own)
			continue
		}
		put := CreateKeyFile
		if name == IdentityFile && out.Outdated {
			put, out.Outdated = replaceKeyFile, false
		}
		if err := put(fs, cfg.DataDir, name, found[i].saved.Files[name]); err != nil {
			return out, err
		}
		out.Restored = append(out.Restored, name)
	}
	return out, nil
}

// retiredAuthorities returns how many of the cluster's CAs the drives know to be retired. It needs no key.
func retiredAuthorities(files []*shareFile) (retired int) {
	for _, f := range files {
		for _, c := range f.Copies {
			retired = max(retired, c.Retired)
		}
	}
	return retired
}

// isRetired reports whether the content of a node.pem is from one of the retired CAs.
func isRetired(pem []byte, retired int) bool {
	id, err := pki.Decode(pem)
	return err == nil && id.Among(retired)
}

// hasRetiredIdentity reports whether a data directory is from before a CA was replaced. Its node.pem then opens none of
// the store's keys.
func hasRetiredIdentity(fs vfsx.FS, dataDir string, retired int) bool {
	b, err := ReadKeyFile(fs, filepath.Join(dataDir, IdentityFile))
	return err == nil && isRetired(b, retired)
}

// restorePlainNode writes node.json of a node without TLS from its mirror, or into an empty data directory. That is no
// secret: the drives name their node.
func restorePlainNode(fs vfsx.FS, cfg *config.Config, dirs []string) (bool, error) {
	if !cfg.InCluster() || !cfg.ClusterPlaintext {
		return false, nil
	}
	path := filepath.Join(cfg.DataDir, nodeFileName)
	if _, err := fs.Stat(path); errors.Is(err, iofs.ErrNotExist) && mirrorNamesDrives(fs, path, dirs) {
		return mirrored.Repair(fs, path)
	}
	if names, err := fs.List(cfg.DataDir); err == nil && slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, ".json") && name != config.CredentialsFile }) {
		return false, nil // it is not lost: a node that is being made has no node.json yet either
	}
	if cfg.ClusterInit && cfg.Node == "node-1" {
		return false, nil // the drives may belong to a single-node store, which is to become a cluster
	}
	for _, dir := range dirs {
		if state, id, err := drive.Inspect(fs, dir); err == nil && state == drive.Formatted && id.Node == cfg.Node {
			return true, controller.WriteNode(fs, cfg.DataDir,
				controller.NodeIdentity{StoreID: id.StoreID, Node: topology.NodeID(id.Node), Zone: topology.Zone(id.Zone)})
		}
	}
	return false, nil
}

// mirrorNamesDrives reports whether the mirror of a node.json is intact, and a drive belongs to its node. Without such a
// drive, the operator may have removed the file in order to start again.
func mirrorNamesDrives(fs vfsx.FS, path string, dirs []string) bool {
	var node controller.NodeIdentity
	if b, err := mirrored.ReadIntact(fs, path+mirrored.Suffix); err != nil || json.Unmarshal(b, &node) != nil {
		return false
	}
	return slices.ContainsFunc(dirs, func(dir string) bool {
		state, id, err := drive.Inspect(fs, dir)
		return err == nil && state == drive.Formatted && id.StoreID == node.StoreID && id.Node == string(node.Node)
	})
}

// SealKeysOfDrives returns the keys that sealed others in the data directories of these drives' nodes, as far as the
// drives have enough shares or saved opens their copies, and the keys in saved itself. The data to be read with them
// may be encrypted with any of them.
func SealKeysOfDrives(fs vfsx.FS, dirs []string, saved StartKeys) []seal.Key {
	keys := slices.AppendSeq(slices.Clone(saved.SealKeys), maps.Values(saved.Files))
	for _, o := range openCopies(readShares(fs, dirs), nil, saved.Secrets, saved.SealKeys) {
		for _, name := range slices.Sorted(maps.Keys(o.saved.Keys)) {
			for _, k := range o.saved.Keys[name] {
				if name == sealsName {
					keys = append(keys, DeriveKey(k, UsersKeyLabel))
				} else if len(k) == len(seal.Key{}) {
					keys = append(keys, seal.Key(k))
				}
			}
		}
	}
	return keys
}

// SealKeysOfNode is SealKeysOfDrives with the secrets in a data directory, which may be missing. It changes nothing.
func SealKeysOfNode(fs vfsx.FS, dataDir string, dirs []string, saved StartKeys) []seal.Key {
	secrets := secretsIn(fs, dataDir)
	saved.Secrets = slices.Concat(saved.Secrets, secrets)
	keys := SealKeysOfDrives(fs, dirs, saved)
	for _, secret := range secrets {
		keys = append(keys, seal.Key(secret), DeriveKey(secret, UsersKeyLabel))
	}
	return keys
}

// missingFiles returns the names that the newest copies have and the data directory lacks.
func missingFiles(fs vfsx.FS, dataDir string, files []*shareFile) (missing []string, err error) {
	for _, f := range files {
		if len(f.Copies) == 0 {
			continue
		}
		for _, name := range f.Copies[0].Files {
			if slices.Contains(missing, name) || !slices.Contains(slices.Concat(singleNodeSecrets(), nodeSecrets()), name) {
				continue
			}
			if _, err := fs.Stat(filepath.Join(dataDir, name)); errors.Is(err, iofs.ErrNotExist) {
				missing = append(missing, name)
			} else if err != nil {
				return nil, errs.Wrap(errs.Other, "keys", name, err)
			}
		}
	}
	slices.Sort(missing)
	return missing, nil
}

// CreateKeyFile creates a secret file in a data directory, unless it exists.
func CreateKeyFile(fs vfsx.FS, dataDir, name string, data []byte) error {
	err := vfsx.MakeDir(fs, dataDir)
	if err == nil {
		var seen vfsx.Seen
		path := filepath.Join(dataDir, name)
		if _, seen, err = vfsx.ReadSeen(fs, path, keyFileBytesMax); err == nil && !seen.There() {
			_, err = vfsx.ReplaceSeen(fs, path, data, seen)
		}
	}
	return errs.Wrap(errs.Other, "write a key file", name, err)
}

// replaceKeyFile replaces a secret file in a data directory. It keeps the previous one under a name that ends with its
// checksum.
func replaceKeyFile(fs vfsx.FS, dataDir, name string, data []byte) error {
	path := filepath.Join(dataDir, name)
	old, seen, err := vfsx.ReadSeen(fs, path, keyFileBytesMax)
	if err == nil {
		err = CreateKeyFile(fs, dataDir, fmt.Sprintf("%s.old-%08x", name, crc32.ChecksumIEEE(old)), old)
	}
	if err == nil {
		_, err = vfsx.ReplaceSeen(fs, path, data, seen)
	}
	return errs.Wrap(errs.Other, "replace a key file", name, err)
}

// RestoreAtStart is RestoreKeyFiles for a start.
func RestoreAtStart(fs vfsx.FS, cfg *config.Config, log *slog.Logger) error {
	out, err := RestoreKeyFiles(fs, cfg, nil)
	if len(out.Restored) > 0 {
		log.Warn("restored missing or damaged key files from the drives", "directory", cfg.DataDir, "files", strings.Join(out.Restored, ", "))
	}
	if err == nil && out.Outdated {
		return errs.Newf(errs.InvalidArgument, "start", filepath.Join(cfg.DataDir, IdentityFile),
			"the file is from before the cluster CA was replaced, so it opens none of the store's keys. The drives have the current one. "+
				"Run 'cairn restore keys' with the files keys.share of other nodes' drives (docs/failures/lost-system-disk.md)")
	}
	return err
}

// checkNeverCreated returns an error unless the drives prove that a store never had a secret file: then it may be
// generated. The error is Corrupt: with Unavailable, reads of the metadata would be retried for seconds.
func checkNeverCreated(fs vfsx.FS, cfg *config.Config, name string) error {
	dirs, err := driveDirs(fs, cfg)
	if err != nil {
		return err
	}
	files := readShares(fs, dirs)
	for _, f := range files {
		for _, o := range f.Copies {
			if slices.Contains(o.Files, name) {
				return errs.Newf(errs.Corrupt, "keys", name, "the file is missing in the data directory, and the copy on the drives cannot be opened: %s. Mount all drives and restart, or restore an export with 'cairn keys import keys.json --passphrase @passphrase.txt'", missingToOpen(files, nil, nil))
			}
		}
	}
	for _, f := range files {
		if len(f.Copies) > 0 && len(files) < majority(f.Copies[0].Drives) {
			return errs.Newf(errs.Corrupt, "keys", name, "the file is missing in the data directory, and only %d of %d drives can say whether there was one: mount all drives and restart", len(files), f.Copies[0].Drives)
		}
	}
	return nil
}

// AuthorityOfDrives returns the CA that signed this node's certificate, for metadata that does not contain it. If that
// CA replaced another one, the node's own file contains it. Otherwise, the drives have a copy.
func AuthorityOfDrives(fs vfsx.FS, cfg *config.Config, id *pki.Identity) (*metapb.SysCA, error) {
	if id == nil {
		return nil, nil // the nodes communicate without TLS
	}
	if r, _ := id.Ahead(); len(r.Sealed) > 0 {
		return &metapb.SysCA{Format: 1, Sealed: r.Sealed, Certificate: r.Certificate}, nil
	}
	own, err := cfg.SealKeys()
	if err != nil {
		return nil, err
	}
	dirs, err := driveDirs(fs, cfg)
	if err != nil {
		return nil, err
	}
	for _, o := range openCopies(readShares(fs, dirs), nil, secretsIn(fs, cfg.DataDir), own) {
		for _, sealed := range o.saved.Keys[authorityName] {
			if ca, err := pki.Unseal(sealed, id.Seal); err == nil && ca.Pin() == id.Pin() {
				return &metapb.SysCA{Format: 1, Sealed: sealed}, nil
			}
		}
	}
	return nil, errs.New(errs.InvalidArgument, "restore", "", "the backup is from before the store became a cluster, and the drives of this node have no copy of the cluster's certificate authority: take a backup from after that, or mount all drives of the node; nothing has changed")
}

func driveDirs(fs vfsx.FS, cfg *config.Config) (dirs []string, err error) {
	drives, err := config.ResolveDrives(fs, *cfg)
	for _, d := range drives {
		dirs = append(dirs, d.Path)
	}
	return dirs, err
}
