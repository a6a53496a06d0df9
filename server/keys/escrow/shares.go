package escrow

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"cairn/cluster/net/pki"
	"cairn/s3api/kms"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/codec/seal"
	"cairn/storage/drive/vfsx"
)

// The drives that keep a store's objects open it without any other file, and one stolen drive of three or more reveals
// nothing. For that, every drive has a copy of the small secret files in its node's data directory. The copy key that
// seals the copies is split into shares, one for each drive, of which loss.SharesNeeded restore it. In a cluster, all
// drives of all nodes share one copy key.
//
// The copy key and the shares are derived from a secret in the data directory (sharePlan.secrets). So no process has to
// remember them, and the nodes of a cluster create shares that fit together without asking each other. A share that is
// no longer needed is removed only when every drive has its new one (sharePlan.nextFile). So a crash at any moment, or
// a drive that was down, leaves enough shares of one kind.

const (
	sharesName     = "keys.share" // storage/drive knows it
	sharesFormat   = 1
	sharesBytesMax = 4 << 20
)

// shareFile is the content of the file sharesName on a drive.
type shareFile struct {
	Store  string      `json:"store"`
	Node   string      `json:"node,omitempty"` // whose files these are copies of; "" in a single-node store
	Copies []shareCopy `json:"copies"`         // the current one first
}

// shareEnvelope is the file itself.
type shareEnvelope struct {
	Format int             `json:"format"`
	About  string          `json:"about"` // for operators
	Sum    string          `json:"sum"`   // SHA-256 of Body: a damaged share would spoil the others
	Body   json.RawMessage `json:"body"`  // shareFile
}

// shareCopy is a copy of the secret files.
type shareCopy struct {
	Key     string       `json:"key"`                // fingerprint of the copy key
	SealKey string       `json:"seal_key,omitempty"` // fingerprint of the operator's seal key, which is needed as well
	Files   []string     `json:"files"`              // their names
	Version int64        `json:"version"`            // a newer copy has a higher one
	Retired int          `json:"retired,omitempty"`  // pki.Identity.Retired of node.pem; it outranks Version
	Drives  int          `json:"drives"`             // that have the copy
	Sealed  []byte       `json:"sealed"`             // savedFiles
	Shares  []driveShare `json:"shares"`             // of the copy key, the current one first
}

// driveShare is a drive's share of a copy key.
type driveShare struct {
	Split  string `json:"split"`  // shares fit together if this is the same
	Drives int    `json:"drives"` // that have one
	Need   int    `json:"need"`   // number of shares that restore the copy key
	seal.Share
}

// savedFiles are the secret files of a data directory.
type savedFiles struct {
	Files map[string][]byte `json:"files"`
	// Keys are all keys that were ever in such a file, by its name. A restored backup may need an old one, or the wrong
	// file may have been put into the data directory.
	Keys map[string][][]byte `json:"keys,omitempty"`
}

// formerKeysMax limits the number of keys of one name. A new one is added only if an operator replaces a file or the
// cluster CA.
const formerKeysMax = 64

// addKeys adds keys of other files that are not known yet.
func (s *savedFiles) addKeys(others map[string][][]byte) {
	for _, name := range slices.Sorted(maps.Keys(others)) {
		for _, key := range others[name] {
			if known := s.Keys[name]; len(known) < formerKeysMax && !slices.ContainsFunc(known, func(k []byte) bool { return bytes.Equal(k, key) }) {
				s.Keys[name] = append(known, key)
			}
		}
	}
}

// copyKey returns the key that seals copies. It is derived from secret.
func copyKey(secret []byte) seal.Key {
	return DeriveKey(secret, "cairn: copies of a data directory, 1")
}

// withSealKey returns the copy key for a store whose operator has a seal key: without that, no number of drives is
// enough.
func withSealKey(k, own *seal.Key) seal.Key {
	return DeriveKey(slices.Concat(k[:], own[:]), "cairn: copies of a data directory, sealed, 1")
}

func copyPurpose(store string) string { return "copy of a data directory of store " + store }

// splitName returns the name of a split. It is the same for the same key, drives and number of needed shares, and
// differs otherwise, because it seeds the shares (see seal.Key.Share).
func splitName(key string, drives []storage.DriveID, need int) string {
	h := sha256.New()
	h.Write([]byte(key))
	for _, id := range drives {
		h.Write(id[:])
	}
	if need != majority(len(drives)) { // a split for a majority keeps the name that it has on existing drives
		fmt.Fprint(h, "need ", need)
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

func majority(n int) int { return n/2 + 1 }

func (f *shareFile) encode() ([]byte, error) {
	body, err := json.Marshal(f)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(body)
	b, err := json.Marshal(&shareEnvelope{sharesFormat, "a share of the key to the copies of the data directory's keys: see " +
		"docs/guides/encryption-keys.md", hex.EncodeToString(sum[:]), body})
	return append(b, '\n'), err
}

// decodeShares reads a file sharesName. Errors: Corrupt, NotImplemented (a later release wrote it).
func decodeShares(b []byte) (*shareFile, error) {
	var e shareEnvelope
	if err := json.Unmarshal(b, &e); err != nil {
		return nil, errs.Wrap(errs.Corrupt, "keys", sharesName, err)
	}
	if e.Format > sharesFormat {
		return nil, errs.Newf(errs.NotImplemented, "keys", sharesName, "a later release has written it (format %d, this one knows %d): use that release", e.Format, sharesFormat)
	}
	f := &shareFile{}
	if sum := sha256.Sum256(e.Body); hex.EncodeToString(sum[:]) != e.Sum || json.Unmarshal(e.Body, f) != nil {
		return nil, errs.New(errs.Corrupt, "keys", sharesName, "is damaged")
	}
	return f, nil
}

// readShares reads the files sharesName in these directories. It skips missing and damaged ones.
func readShares(fs vfsx.FS, dirs []string) (files []*shareFile) {
	for _, dir := range dirs {
		b, err := readLimited(fs, filepath.Join(dir, sharesName), sharesBytesMax)
		if err != nil {
			continue
		}
		if f, err := decodeShares(b); err == nil {
			files = append(files, f)
		}
	}
	return files
}

// joinShares returns the copy keys, by their fingerprints, of which the files have enough shares.
func joinShares(files []*shareFile) map[string]seal.Key {
	type split struct{ key, name string }
	found := map[split][]seal.Share{}
	need := map[split]int{}
	for _, f := range files {
		for _, c := range f.Copies {
			for _, s := range c.Shares {
				at := split{c.Key, s.Split}
				if need[at] = s.Need; !slices.ContainsFunc(found[at], func(o seal.Share) bool { return o.X == s.X }) {
					found[at] = append(found[at], s.Share)
				}
			}
		}
	}
	keys := map[string]seal.Key{}
	for at, shares := range found {
		if n := need[at]; n > 0 && len(shares) >= n {
			if k, err := seal.Join(shares[:n]); err == nil && kms.Fingerprint(k) == at.key {
				keys[at.key] = k
			}
		}
	}
	return keys
}

// openedCopy is a copy that could be opened.
type openedCopy struct {
	copy  shareCopy
	saved savedFiles
	node  string
}

// openCopies opens the copies in files, each once, the newest first. Copy keys may be derived from secrets; all others
// come from the shares in files and others. own are the operator's seal keys.
func openCopies(files, others []*shareFile, secrets [][]byte, own []seal.Key) (out []openedCopy) {
	keys := joinShares(slices.Concat(files, others))
	for _, s := range secrets {
		k := copyKey(s)
		keys[kms.Fingerprint(k)] = k
	}
	for _, f := range files {
		for _, c := range f.Copies {
			k, ok := keys[c.Key]
			if !ok || slices.ContainsFunc(out, func(o openedCopy) bool { return o.copy.Key == c.Key && o.copy.Version == c.Version && o.node == f.Node }) {
				continue
			}
			if saved, err := c.open(f.Store, &k, own); err == nil {
				out = append(out, openedCopy{c, *saved, f.Node})
			}
		}
	}
	slices.SortStableFunc(out, func(a, b openedCopy) int {
		return cmp.Or(cmp.Compare(b.copy.Retired, a.copy.Retired), cmp.Compare(b.copy.Version, a.copy.Version))
	})
	return out
}

func (c *shareCopy) open(store string, k *seal.Key, own []seal.Key) (*savedFiles, error) {
	with := []seal.Key{*k}
	if c.SealKey != "" {
		with = nil
		for _, o := range own {
			with = append(with, withSealKey(k, &o))
		}
	}
	for _, k := range with {
		if plain, err := k.Open(c.Sealed, copyPurpose(store)); err == nil {
			saved := &savedFiles{}
			return saved, json.Unmarshal(plain, saved)
		}
	}
	return nil, errs.Newf(errs.AccessDenied, "keys", sharesName, "the copy is sealed with the seal key %s as well: give it with --seal-key-file", c.SealKey)
}

// secretsIn returns the secrets in a data directory from which copy keys are derived.
func secretsIn(fs vfsx.FS, dataDir string) (secrets [][]byte) {
	for _, name := range []string{UsersKey().Name, MetadataKey().Name} {
		if b, err := ReadKeyFile(fs, filepath.Join(dataDir, name)); err == nil && len(b) == len(seal.Key{}) {
			secrets = append(secrets, b)
		}
	}
	if b, err := ReadKeyFile(fs, filepath.Join(dataDir, IdentityFile)); err == nil {
		if id, err := pki.Decode(b); err == nil {
			secrets = append(secrets, id.Seal[:])
		}
	}
	return secrets
}

// missingToOpen returns what is missing to open the newest copy, or "" if nothing is missing or there is no copy.
func missingToOpen(files, others []*shareFile, own []seal.Key) string {
	keys := joinShares(slices.Concat(files, others))
	for _, f := range files {
		if len(f.Copies) == 0 || len(f.Copies[0].Shares) == 0 {
			continue
		}
		c := &f.Copies[0]
		if k, ok := keys[c.Key]; ok {
			if _, err := c.open(f.Store, &k, own); err != nil {
				return err.Error()
			}
			continue
		}
		s, have := &c.Shares[0], map[uint16]bool{}
		for _, o := range slices.Concat(files, others) {
			for _, oc := range o.Copies {
				for _, os := range oc.Shares {
					if os.Split == s.Split {
						have[os.X] = true
					}
				}
			}
		}
		return fmt.Sprintf("%d of the store's %d drives are needed for that, and only %d can be read", s.Need, s.Drives, len(have))
	}
	return ""
}
