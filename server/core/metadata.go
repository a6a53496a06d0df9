package core

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"cairn/cluster"
	"cairn/cluster/seal"
	"cairn/server/config"
	"cairn/server/keys/escrow"
	"cairn/storage"
	"cairn/storage/aside"
	"cairn/storage/drive"
	"cairn/storage/errs"
	"cairn/storage/vfsx"
)

// metadataFolders returns the directories on a drive that contain names of objects: indexes, state and log of the
// metadata, and snapshots in transit. Extents contain such names, too: see hideNames.
func metadataFolders() []string { return []string{"state", "raftlog", "raftspool", "index"} }

// encryptMetadata adds encryption below everything that stores metadata. It does so even if nothing is to be encrypted:
// a drive from before this setting was changed may be mounted at any time, and without decryption it would look
// damaged.
func (c *Core) encryptMetadata(dataDir string, drives []config.DriveSpec) error {
	if c.encrypted != nil {
		return nil
	}
	dirs := []vfsx.EncryptedDir{{Path: dataDir, Files: []string{damageName, foundName}}}
	for _, d := range drives {
		dirs = append(dirs, vfsx.EncryptedDir{Path: d.Path, DirPrefixes: metadataFolders(), Aside: aside.Prefix, Drive: true})
	}
	plain := c.env.FS
	ready := &c.formats
	ready.fs, ready.drives = plain, drives
	may := func(dir string) bool { return ready.of(dir) && c.encryptsMetadata() }
	if !c.serves {
		may = func(dir string) bool { return vfsx.HasFileKeys(plain, dir) && ready.of(dir) }
	}
	c.wasClear.fs, c.wasClear.drives = plain, drives
	off := c.serves && c.cfg.EncryptMetadata != nil && !*c.cfg.EncryptMetadata
	cfg := vfsx.EncryptedConfig{Dirs: dirs, Write: !off, Ready: may, Seals: c.metadataSeals}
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

// encryptsMetadata reports whether this node encrypts new metadata files. Without a setting, it does unless it has
// only metadata in clear text: converting that takes space and makes the start depend on a key, so an operator decides.
func (c *Core) encryptsMetadata() bool {
	if setting := c.cfg.EncryptMetadata; setting != nil {
		return *setting
	}
	return c.encrypted.Begun() || !c.wasClear.get()
}

// clearMetadata finds out whether a node's drives had metadata in clear text before this process wrote any.
type clearMetadata struct {
	fs     vfsx.FS
	drives []config.DriveSpec
	found  atomic.Pointer[bool]
}

// get looks at the drives when the first file is written, not at the start, because they may be mounted late. A crash
// cannot make a new node look old: its keys are durable before its first file exists.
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

// formats knows which drives may contain data that a release of format 1 cannot read.
type formats struct {
	fs     vfsx.FS
	drives []config.DriveSpec
	mu     sync.Mutex
	ready  map[string]bool

	// topology is nil until the store has started. An atomic.Pointer to the controller itself would make each package
	// that sees a Core compile wrappers for all of the controller's methods.
	topology atomic.Pointer[func() *cluster.Topology]
}

// of reports whether older releases cannot open a directory any longer. That is so if the format of the store is 2 or
// higher, or if the drive in the directory records such a format. For the data directory, one drive that does is
// enough. A store whose format is raised while it runs need not wait for the next start, when its drives record the
// format.
func (f *formats) of(dir string) bool {
	if topology := f.topology.Load(); topology != nil && (*topology)().Format >= cluster.Format2 {
		return true
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ready[dir] {
		return true
	}
	look := []string{dir}
	if !slices.ContainsFunc(f.drives, func(d config.DriveSpec) bool { return f.fs.PathJoin(d.Path) == dir }) {
		look = nil
		for _, d := range f.drives {
			look = append(look, d.Path)
		}
	}
	ready := slices.ContainsFunc(look, func(dir string) bool {
		id, err := drive.ReadIdentity(f.fs, dir)
		return err == nil && id.Format >= int(cluster.Format2)
	})
	if ready {
		if f.ready == nil {
			f.ready = map[string]bool{}
		}
		f.ready[dir] = true
	}
	return ready
}

// hideNames makes a drive hide the keys of objects that its extents contain.
func (c *Core) hideNames(d *drive.Config) {
	if n := c.encrypted.Names(d.Dir); n != nil {
		d.Names = n
	}
}

// RotateMetadataKeys makes this node encrypt new metadata files with new keys. The old files follow.
func (c *Core) RotateMetadataKeys() error {
	if !c.encryptsMetadata() {
		return errs.New(errs.InvalidState, "", "metadata", "this node does not encrypt its metadata: start it with --encrypt-metadata")
	}
	c.Controller.WakeDrives(context.Background(), storage.WakeKeys)
	defer c.keysRotated.Store(true)
	return c.encrypted.Rotate()
}

// rewriteRate is the maximum number of tables that are rewritten per second. A table has up to some tens of megabytes.
const rewriteRate = 4

// metadataEncrypter is the worker that rewrites existing metadata tables in the form that new ones have.
type metadataEncrypter struct {
	c       *Core
	settled bool       // the last step found nothing to do, so resting drives are skipped
	seals   []seal.Key // of the operator, in that step
}

func (*metadataEncrypter) Name() string { return "metadata-encryption" }

func (m *metadataEncrypter) Step(ctx context.Context) (int64, bool, error) {
	seals, _ := m.c.operatorSealKeys() // the rewrite reports an error if it needs them
	if m.c.keysRotated.Swap(false) || !m.settled || !slices.Equal(seals, m.seals) {
		m.c.Controller.WakeDrives(ctx, storage.WakeKeys)
	}
	n, err := m.c.encrypted.RewriteExcept(m.c.restsAt)
	m.settled, m.seals = n == 0 && err == nil, seals
	return int64(n), n > 0, err
}
