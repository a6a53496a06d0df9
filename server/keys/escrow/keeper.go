package escrow

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"cairn/cluster/net/pki"
	"cairn/cluster/plan/loss"
	"cairn/s3api/kms"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/syncx"
	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
	"cairn/storage/placement"
	"cairn/storage/topology"
)

// sharePlan is what the drives of this process should have in their files sharesName.
type sharePlan struct {
	store, node  string
	secrets      [][]byte          // from which copy keys are derived, the current one first
	operatorKeys []seal.Key        // the operator's seal keys, the current one first
	drives       []storage.DriveID // that get a share, by ID: the position is the share's number
	need         int               // how many of them restore the copy key
	localDrives  int               // how many of them belong to this process
	names        []string          // of the secret files
	saved        savedFiles        // as they are in the data directory
}

// sharesMax is how many shares a key can have.
const sharesMax = 1<<16 - 1

// sealsName is the name in savedFiles.Keys of the keys that seal the cluster CA: node.pem contains more than these.
const sealsName = "seal"

// authorityName is the name there of the certificate authorities of a cluster, each sealed with its key. Otherwise,
// they are only in the metadata, and a backup from before the store became a cluster does not have them.
const authorityName = "authority"

// sharePlan returns the current plan, or nil if there is nothing to share or the topology is not known yet.
func (k *Keeper) sharePlan() (*sharePlan, error) {
	t := k.cfg.Controller.WithHardware(k.cfg.Controller.Topology())
	p := &sharePlan{store: t.StoreID, saved: savedFiles{Files: map[string][]byte{}, Keys: map[string][][]byte{}}}
	var holders []topology.Drive
	for _, d := range placement.DrivesInUse(t) {
		if here := !k.cfg.Settings.InCluster() || d.Node == k.cfg.Self; here || !k.isolated() {
			holders, p.drives = append(holders, d), append(p.drives, d.ID)
			if here {
				p.localDrives++
			}
		}
	}
	if p.localDrives == 0 {
		return nil, nil
	}
	slices.SortFunc(p.drives, func(a, b storage.DriveID) int { return bytes.Compare(a[:], b[:]) })
	p.drives = p.drives[:min(len(p.drives), sharesMax)]
	p.need = min(loss.SharesNeeded(holders), majority(len(p.drives)))
	var err error
	if p.operatorKeys, err = k.sealKeys(); err != nil {
		return nil, err
	}
	if p.secrets, err = k.copySecrets(); err != nil || len(p.secrets) == 0 {
		return nil, err
	}
	if p.names = k.secretNames(); k.cfg.Settings.InCluster() {
		p.node = string(k.cfg.Self)
	}
	if !k.isolated() {
		p.saved.Keys[sealsName] = slices.Clone(p.secrets)
		if r := k.cfg.Authority(); len(r.Sealed) > 0 {
			p.saved.Keys[authorityName] = [][]byte{r.Sealed}
		}
	}
	if k.cfg.Controller.CheckDataDir() != nil { // the files at its path are not ours, so the drives keep their copies
		p.addKeysInUse(k.cfg.InUse)
		return p, nil
	}
	return p, p.readFiles(k.cfg.InUse, k.cfg.FS, k.cfg.Settings.DataDir)
}

// isolated reports whether this node has no secret in common with others, and shares with its own drives only.
func (k *Keeper) isolated() bool {
	return !k.cfg.Settings.InCluster() || k.cfg.Settings.ClusterPlaintext
}

// copySecrets returns the secrets from which copy keys are derived, the current one first. A node without TLS may have
// none.
func (k *Keeper) copySecrets() ([][]byte, error) {
	if !k.isolated() {
		return k.cfg.ClusterKeys(), nil
	}
	file, single := UsersKey(), !k.cfg.Settings.InCluster()
	if !single {
		file = MetadataKey()
	}
	key, err := k.localKey(file, single)
	if !single && errs.Is(err, errs.NotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return [][]byte{key[:]}, nil
}

func (k *Keeper) sealKeys() ([]seal.Key, error) { return k.cfg.InUse.SealKeys(k.cfg.Settings) }

func (k *Keeper) localKey(of KeyFile, create bool) (seal.Key, error) {
	return k.cfg.InUse.Load(k.cfg.FS, k.cfg.Settings, k.cfg.Logger, of, create)
}

// nodeFileName is the file of package controller that says which node a data directory belongs to.
const nodeFileName = "node.json"

// singleNodeSecrets returns the names of the secret files of a single-node store.
func singleNodeSecrets() []string {
	return []string{config.CredentialsFile, UsersKey().Name, EventsKey().Name, MetadataKey().Name}
}

// nodeSecrets returns the names of the secret files of a cluster node, and of the file that says which node it is.
func nodeSecrets() []string {
	return []string{config.CredentialsFile, nodeFileName, IdentityFile, MetadataKey().Name}
}

func (k *Keeper) secretNames() []string {
	if k.cfg.Settings.InCluster() {
		return nodeSecrets()
	}
	return singleNodeSecrets()
}

// readFiles reads the files. It skips missing, unreadable and damaged ones, so that the drives keep their copies.
func (p *sharePlan) readFiles(inUse *KeysInUse, fs vfsx.FS, dataDir string) error {
	for _, name := range slices.Concat(singleNodeSecrets(), nodeSecrets()) {
		b, err := inUse.read(fs, dataDir, name)
		if vfsx.IsLoss(err) || errs.Is(err, errs.Corrupt) {
			continue
		}
		if err != nil {
			return errs.Wrap(errs.Other, "key shares", filepath.Join(dataDir, name), err)
		}
		p.addFile(name, b)
	}
	return nil
}

// addKeysInUse is readFiles without a data directory.
func (p *sharePlan) addKeysInUse(inUse *KeysInUse) {
	defer inUse.lock()()
	for name, b := range inUse.files {
		p.addFile(name, b)
	}
}

func (p *sharePlan) addFile(name string, b []byte) {
	if slices.Contains(p.names, name) {
		p.saved.Files[name] = b
	}
	if len(b) == len(seal.Key{}) {
		p.saved.Keys[name] = [][]byte{b}
	}
}

// sum returns a checksum that changes whenever the drives should have something else.
func (p *sharePlan) sum() (out [sha256.Size]byte, err error) {
	b, err := json.Marshal([]any{p.store, p.node, p.secrets, p.operatorKeys, p.drives, p.need, p.localDrives, p.saved})
	return sha256.Sum256(b), err
}

// currentCopy returns the copy that all drives of this process should have, without shares. found are the copies that
// they have: files that the data directory lacks are taken from there.
func (p *sharePlan) currentCopy(files []*shareFile, found []openedCopy) (shareCopy, savedFiles, error) {
	k := copyKey(p.secrets[0])
	c := shareCopy{Key: kms.Fingerprint(k), Drives: p.localDrives}
	if len(p.operatorKeys) > 0 {
		c.SealKey, k = kms.Fingerprint(p.operatorKeys[0]), withSealKey(&k, &p.operatorKeys[0])
	}
	for _, f := range files {
		for _, o := range f.Copies {
			c.Version = max(c.Version, o.Version+1)
		}
	}
	saved := savedFiles{map[string][]byte{}, map[string][][]byte{}}
	for _, name := range p.names {
		if b, ok := p.saved.Files[name]; ok {
			saved.Files[name] = b
		} else if i := slices.IndexFunc(found, func(o openedCopy) bool { return o.saved.Files[name] != nil }); i >= 0 {
			saved.Files[name] = found[i].saved.Files[name]
		}
		if saved.Files[name] != nil {
			c.Files = append(c.Files, name)
		}
	}
	if id, err := pki.Decode(saved.Files[IdentityFile]); err == nil {
		c.Retired = id.Retired()
	}
	for _, o := range found {
		saved.addKeys(o.saved.Keys)
	}
	saved.addKeys(p.saved.Keys)
	plain, err := json.Marshal(&saved)
	if err != nil {
		return c, saved, err
	}
	for _, o := range found {
		same, err := json.Marshal(&o.saved)
		if err == nil && bytes.Equal(same, plain) && o.copy.Key == c.Key && o.copy.SealKey == c.SealKey && o.copy.Drives == c.Drives && o.copy.Retired == c.Retired {
			return o.copy, saved, nil
		}
	}
	c.Sealed = k.Seal(plain, copyPurpose(p.store))
	return c, saved, nil
}

// nextFile returns the file that a drive should have. have is the number of drives that have a share of the current
// split, and known are the copy keys whose copies were taken over. Older shares and copies are removed when all drives
// have the new ones. If drives are replaced while another one is down, an older share is also removed before it could
// leave the store as the last one that its split needs, provided that the current split can spare a drive.
func (p *sharePlan) nextFile(old *shareFile, id storage.DriveID, c shareCopy, have int, known map[string]bool) *shareFile {
	at, _ := slices.BinarySearchFunc(p.drives, id, func(a, b storage.DriveID) int { return bytes.Compare(a[:], b[:]) })
	need, split := p.need, splitName(c.Key, p.drives, p.need)
	c.Shares = []driveShare{{split, len(p.drives), need, copyKey(p.secrets[0]).Share(DeriveKey(p.secrets[0], "cairn: shares, 1 "+split), need, uint16(at+1))}}
	out := &shareFile{Store: p.store, Node: p.node, Copies: []shareCopy{c}}
	if old == nil {
		return out
	}
	all := have >= len(p.drives)
	needed := func(s driveShare) bool {
		// A share that is the whole key must not stay until a drive that is down is back. But if the old split has
		// survived the loss of a drive, the current one must do so first.
		return s.Split != split && !all && (s.Need > 1 || have < need || (have == need && s.Drives > 1))
	}
	for _, o := range old.Copies {
		switch {
		case o.Key == c.Key:
			newer, left := len(p.drives), 0 // at least so many drives have left since the split
			for _, s := range o.Shares {    // the newest first
				if s.Split != split && s.Drives >= newer {
					left += max(1, s.Drives-newer)
				}
				newer = s.Drives
				if addsUp := left > 0 && left >= s.Need-1 && s.Drives == len(p.drives); needed(s) && (!addsUp || have <= need) {
					out.Copies[0].Shares = append(out.Copies[0].Shares, s)
				}
			}
		case !all || !known[o.Key]:
			out.Copies = append(out.Copies, o)
		}
	}
	return out
}

// hasOld reports whether the file has more than the current copy with its share.
func (f *shareFile) hasOld() bool { return len(f.Copies) > 1 || len(f.Copies[0].Shares) > 1 }

// Drive is the part of a *drive.Drive that is needed to write its files.
type Drive interface {
	ID() storage.DriveID
	Dir() string
	FS() vfsx.FS // leads to this drive
	Check() error
	Wake(context.Context, storage.WakeCause) error
}

// writeResult is the result of write.
type writeResult struct {
	drives []storage.DriveID // that have the current share and copy
	hasOld bool              // some have older ones as well
	splits []status.KeySplit // of the current copy key on these drives
	saved  savedFiles
	count  int64 // files that were changed
}

// write updates the drives to the plan. have: see nextFile.
func (p *sharePlan) write(fs vfsx.FS, copies *driveCopies, drives []Drive, have int) (out writeResult, err error) {
	var dirs []string
	var wakes sync.WaitGroup
	for _, d := range drives {
		dirs = append(dirs, d.Dir())
		// Without the wake, readShares would give up, and miss older keys.
		wakes.Go(func() { _ = d.Wake(context.Background(), storage.WakeKeys) }) // the write reports a failure
	}
	wakes.Wait()
	files := readShares(fs, dirs)
	files = slices.DeleteFunc(files, func(f *shareFile) bool { return f.Store != p.store })
	found := openCopies(files, nil, p.secrets, p.operatorKeys)
	known := map[string]bool{}
	for _, o := range found {
		known[o.copy.Key] = true
	}
	c, saved, err := p.currentCopy(files, found)
	if err != nil {
		return out, err
	}
	out.saved = saved
	for _, d := range drives {
		if !slices.Contains(p.drives, d.ID()) {
			continue
		}
		var next *shareFile
		werr := copies.update(d, sharesName, sharesBytesMax, func(old []byte) ([]byte, error) {
			f, err := decodeShares(old)
			if errs.Is(err, errs.NotImplemented) {
				return nil, err
			}
			if err != nil || f.Store != p.store {
				f = nil
			}
			next = p.nextFile(f, d.ID(), c, have, known)
			out.hasOld = out.hasOld || next.hasOld()
			b, err := next.encode()
			if !bytes.Equal(b, old) {
				out.count++
			}
			return b, err
		})
		if err = errors.Join(err, werr); werr == nil {
			out.drives = append(out.drives, d.ID())
			for _, s := range next.Copies[0].Shares {
				out.splits = addShares(out.splits, status.KeySplit{Name: s.Split, Drives: []string{d.ID().String()}, Need: s.Need})
			}
		}
	}
	return out, err
}

// Keeper is the worker that stores, on every drive of this node, its share and a copy of the data directory's
// secret files.
type Keeper struct {
	lost         atomic.Pointer[string] // see LostSecret
	cfg          Config
	sealKeyDisks topology.Disks // below --seal-key-file
	use          atomic.Pointer[keyUse]
	recovery     atomic.Pointer[kms.RecoveryKeys] // written last, to all drives that accepted them
	sum          [sha256.Size]byte                // of the plan that was carried out last
	drives       []Drive                          // on which
	polledAt     time.Time                        // when the other nodes were asked last
	state        atomic.Pointer[shareState]

	checking syncx.KeyedMutex[struct{}] // held by CheckFiles, so that an older result never replaces a newer one
	damaged  atomic.Pointer[[]error]    // see DamagedFiles
	copies   driveCopies
}

// shareState is the progress of the shares.
type shareState struct {
	key         string              // see secretID; "": there was no step yet
	splits      []status.KeySplit   // of that key, with the drives of this node
	split       string              // the current one; "": not all drives of this node have their shares
	need        int                 // shares of the current split that restore the key
	localDrives int                 // drives of this node that have it
	have        int                 // drives of all nodes that had it when the files were written last
	hasOld      bool                // drives of this node have older shares or copies as well
	keys        map[string][][]byte // see savedFiles
	files       map[string][]byte   // likewise
}

// NewKeeper returns a Keeper that knows nothing about the drives until its first step.
func NewKeeper(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg}
	if cfg.DisksOf != nil && cfg.Settings.SealKeyFile != "" {
		k.sealKeyDisks = cfg.DisksOf(cfg.Settings.SealKeyFile)
	}
	k.lost.Store(new(string))
	k.damaged.Store(new([]error))
	k.state.Store(&shareState{})
	k.use.Store(&keyUse{root: kms.Root{Made: true, Opens: true}})
	return k
}

// Name implements worker.Worker.
func (*Keeper) Name() string { return "key shares" }

// Step implements worker.Worker.
func (k *Keeper) Step(ctx context.Context) (done int64, more bool, err error) {
	p, err := k.sharePlan()
	lost := ""
	if errs.Is(err, errs.Corrupt) {
		lost = err.Error()
	}
	k.lost.Store(&lost)
	if err != nil || p == nil {
		return 0, false, err
	}
	var drives []Drive
	for _, d := range k.cfg.Controller.Drives() {
		if d.Failed() == nil {
			drives = append(drives, d)
		}
	}
	slices.SortFunc(drives, func(a, b Drive) int { x, y := a.ID(), b.ID(); return bytes.Compare(x[:], y[:]) })
	return k.apply(k.cfg.FS, p, drives, func(split string) int { return k.remoteShares(ctx, split) })
}

// apply updates the drives to the plan, if the plan or the drives have changed. Older shares are removed in a later
// call, when enough drives have the new ones: others returns how many drives of other nodes do.
func (k *Keeper) apply(fs vfsx.FS, p *sharePlan, drives []Drive, others func(split string) int) (done int64, more bool, err error) {
	sum, err := p.sum()
	if err != nil {
		return 0, false, err
	}
	was, have := k.state.Load(), 0
	same := sum == k.sum && slices.Equal(drives, k.drives)
	if same && was.hasOld {
		have = was.localDrives
		if was.split != "" && p.localDrives < len(p.drives) {
			have += others(was.split)
		}
	}
	if same && have <= was.have {
		return 0, false, nil
	}
	out, err := p.write(fs, &k.copies, drives, have)
	if k.sum, k.drives = sum, drives; err != nil {
		k.drives = nil // the next step tries again
	}
	now := &shareState{key: secretID(p.secrets[0]), splits: out.splits, need: p.need, localDrives: len(out.drives), have: have}
	now.hasOld, now.keys, now.files = out.hasOld, out.saved.Keys, out.saved.Files
	if now.localDrives == p.localDrives {
		now.split = splitName(now.key, p.drives, p.need)
	}
	k.state.Store(now)
	return out.count, !same && now.hasOld, err
}

// sharesPollInterval is how often the other nodes are asked for their progress, while older shares wait for them.
const sharesPollInterval = time.Minute

// remoteShares returns how many drives of other nodes have their share of a split. It asks them only now and then, and
// returns 0 in between.
func (k *Keeper) remoteShares(ctx context.Context, split string) (have int) {
	if time.Since(k.polledAt) < sharesPollInterval {
		return 0
	}
	k.polledAt = time.Now()
	t := k.cfg.Controller.Topology()
	all := k.cfg.NodeReports(ctx, t)
	for _, d := range placement.DrivesInUse(t) {
		if l := all[d.Node]; l != nil && d.Node != k.cfg.Self && l.Shares == split {
			have++
		}
	}
	return have
}

// LostSecret returns why the last step found no generated secret, or "". Users need it even if no object does.
func (k *Keeper) LostSecret() string { return *k.lost.Load() }

// OldSharesWarning returns a warning if drives of this node must keep older shares until a drive that is down returns.
func (k *Keeper) OldSharesWarning(t *topology.Topology) string {
	if !k.state.Load().hasOld || t.AllDrivesUp() {
		return ""
	}
	return "They stay until the drives that are down have returned or were replaced. Until then, drives that you remove can add up to the store's key: erase them before you give them away"
}

// FormerKeys returns all keys that were ever used for a purpose, as far as the drives remember them: an old backup may
// need them. A single-node store has its keys in a file. Those of a cluster are derived from the keys that seal its CA.
func (k *Keeper) FormerKeys(file, label string) (keys []seal.Key) {
	known := k.state.Load().keys
	for _, key := range known[file] {
		keys = append(keys, seal.Key(key))
	}
	for _, secret := range known[sealsName] {
		keys = append(keys, DeriveKey(secret, label))
	}
	return keys
}

// CurrentSplit returns the name of the current split, or "" unless all drives of this node have their shares of it.
func (k *Keeper) CurrentSplit() string { return k.state.Load().split }

// Holds reports whether all drives of this node have a copy of a key from the named file.
func (k *Keeper) Holds(file string, key *seal.Key) bool {
	s := k.state.Load()
	return s.split != "" && slices.ContainsFunc(s.keys[file], func(b []byte) bool { return bytes.Equal(b, key[:]) })
}
