package core

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"cairn/server/config"
	"cairn/server/keys/escrow"
	"cairn/server/status/overview"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/storage/drive"
	"cairn/storage/drive/aside"
	"cairn/storage/drive/vfsx"
	"cairn/storage/topology"
)

// metadataFolders returns the directories on a drive that contain names of objects: indexes, state and log of the
// metadata, and snapshots in transit. Extents contain such names, too: see hideNames.
func metadataFolders() []string { return []string{"state", "raftlog", "raftspool", "index"} }

// encryptMetadata adds encryption below everything that stores metadata. It does so even if nothing is to be encrypted
// yet: a drive with encrypted files may be mounted at any time, and without decryption it would look damaged.
func (c *Core) encryptMetadata(dataDir string, drives []config.DriveSpec) error {
	if c.encrypted != nil {
		return nil
	}
	dirs := []vfsx.EncryptedDir{{Path: dataDir, Files: []string{damageName, foundName}}}
	for _, d := range drives {
		dirs = append(dirs, vfsx.EncryptedDir{Path: d.Path, DirPrefixes: metadataFolders(), Aside: aside.Prefix, Drive: true})
	}
	plain := c.env.FS
	c.formats.fs, c.formats.drives = plain, drives
	may := c.mayEncrypt
	if !c.serves {
		may = func(dir string) bool { return vfsx.HasFileKeys(plain, dir) && c.formats.of(dir) != 0 }
	}
	c.wasClear.fs, c.wasClear.drives = plain, drives
	cfg := vfsx.EncryptedConfig{Dirs: dirs, Write: true, Ready: may, Seals: c.metadataSeals}
	fs, err := vfsx.NewEncrypted(plain, cfg)
	if err != nil && c.cfg.InCluster() {
		// No drive opens. If they are those of other nodes, this node must still start: only it can replace them.
		for i := range dirs {
			id, err := drive.ReadIdentity(plain, dirs[i].Path)
			dirs[i].Foreign = err == nil && id.Node != c.cfg.Node && id.Node != "node-1" // the drives of a former single-node store
		}
		fs, err = vfsx.NewEncrypted(plain, cfg)
	}
	if err != nil {
		return errs.Wrap(errs.InvalidArgument, "start", "encrypted metadata", err)
	}
	c.encrypted, c.env.FS = fs, fs
	return nil
}

// mayEncrypt reports whether a server encrypts new metadata files in a directory. Existing metadata must not depend on
// a key before that is safe, so a node that has any waits for metadataEncrypter.
func (c *Core) mayEncrypt(dir string) bool {
	format := c.formats.of(dir)
	if format == 0 || c.encrypted.Begun() {
		return format != 0
	}
	return format >= c.encryptsFrom && (!c.wasClear.get() || c.mayConvert.Load())
}

// clearMetadata finds out whether a node's drives had metadata in clear text before this process wrote any.
type clearMetadata struct {
	fs     vfsx.FS
	drives []config.DriveSpec
	found  atomic.Pointer[bool]
}

// get looks at the drives when the first metadata file is written, not at the start, because they may be mounted
// late. A crash cannot make a new node look old: its keys are durable before its first file exists.
func (m *clearMetadata) get() bool {
	if m.found.Load() == nil {
		found := slices.ContainsFunc(m.drives, func(d config.DriveSpec) bool {
			return drive.HasIndex(m.fs, d.Path) && !vfsx.HasFileKeys(m.fs, d.Path)
		})
		m.found.CompareAndSwap(nil, &found)
	}
	return *m.found.Load()
}

// metadataSeals returns the operator's seal keys, followed by the node's own key, if it has one. That is generated only
// if nothing is sealed yet, because a new key could not open anything.
func (c *Core) metadataSeals() ([]seal.Key, error) {
	keys, err := c.operatorSealKeys()
	if err != nil {
		return nil, err
	}
	first := c.encrypted != nil && !c.encrypted.Begun()
	own, err := c.localSealKey(escrow.MetadataKey(), first && len(keys) == 0)
	if len(keys) > 0 && errs.Is(err, errs.NotFound) {
		return keys, nil
	}
	return append(keys, own), err
}

// formats knows which releases can no longer open a directory.
type formats struct {
	fs     vfsx.FS
	drives []config.DriveSpec
	mu     sync.Mutex
	known  map[string]topology.Format // by directory; each is the highest that was read

	// topology is nil until the store has started. An atomic.Pointer to the controller itself would make each package
	// that sees a Core compile wrappers for all of the controller's methods.
	topology atomic.Pointer[func() *topology.Topology]
}

// of returns the format of the store. Until that has started, it is the format that the drive in the directory records, or 0
// if there is none. For the data directory, it is the highest one of any drive.
func (f *formats) of(dir string) topology.Format {
	if source := f.topology.Load(); source != nil {
		if t := (*source)(); t.Version != 0 {
			return t.Format
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.known == nil {
		f.known = map[string]topology.Format{}
	}
	look := []string{dir}
	if !slices.ContainsFunc(f.drives, func(d config.DriveSpec) bool { return f.fs.PathJoin(d.Path) == dir }) {
		look = nil
		for _, d := range f.drives {
			look = append(look, d.Path)
		}
	}
	for _, path := range look {
		if f.known[dir] >= topology.FormatNewest {
			break
		}
		if id, err := drive.ReadIdentity(f.fs, path); err == nil {
			f.known[dir] = max(f.known[dir], topology.Format(id.Format))
		}
	}
	return f.known[dir]
}

// hideNames makes a drive hide the keys of objects that its extents contain.
func (c *Core) hideNames(d *drive.Config) {
	if n := c.encrypted.Names(d.Dir); n != nil {
		d.Names = n
	}
}

// RotateMetadataKeys makes this node encrypt new metadata files with new keys. The old files follow.
func (c *Core) RotateMetadataKeys() error {
	if !c.encrypted.Begun() {
		return errs.New(errs.InvalidState, "", "metadata", "this node does not encrypt its metadata yet: 'cairn status' says why")
	}
	c.Controller.WakeDrives(context.Background(), storage.WakeKeys)
	defer c.keysRotated.Store(true)
	return c.encrypted.Rotate()
}

// clearMetadataHere returns overview.NodeReport.ClearMetadata.
func (c *Core) clearMetadataHere() vfsx.Clear {
	if !c.encrypted.Begun() {
		return overview.ClearAll
	}
	return c.encrypted.Clear()
}
