package cli

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"cairn/s3api/kms"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/keys/escrow"
	"cairn/server/status"
	"cairn/storage"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
	"cairn/storage/base/terminal"
	"cairn/storage/codec/seal"
	"cairn/storage/drive/salvage"
	"cairn/storage/drive/vfsx"
)

type salvageCmd struct {
	List    salvageListCmd    `cmd:"" effect:"reads" help:"List the objects on drives, without metadata."`
	Get     salvageGetCmd     `cmd:"" effect:"reads" help:"Copy objects from drives to a directory."`
	Relink  salvageRelinkCmd  `cmd:"" effect:"changes" help:"After a restore: search the drives for the data of objects again."`
	Release salvageReleaseCmd `cmd:"" effect:"removes" help:"After a restore: delete data that belongs to no object."`
}

// salvageFlags specify the objects to search for, and where.
type salvageFlags struct {
	Drives []string `arg:"" name:"drive" help:"The directories of the drives, from all nodes."`
	Bucket uint64   `name:"bucket" placeholder:"NUMBER" help:"Only objects of this bucket. Drives know only the bucket's number, as shown by 'cairn salvage list'."`
	Prefix string   `name:"prefix" placeholder:"PREFIX" help:"Only keys with this prefix."`
	Since  string   `name:"since" placeholder:"TIME" help:"Only objects that were written at this time or later, such as '2026-12-21 09:00' or '2h ago'."`

	File        config.FileFlag `name:"config" short:"c" env:"CAIRN_CONFIG" placeholder:"FILE" help:"The server's configuration file, to find its keys."`
	DataDir     string          `name:"data-dir" short:"d" env:"CAIRN_DATA_DIR" default:"${data_dir}" placeholder:"DIR" help:"A data directory of the store (default ${data_dir}). It contains the seal key, unless you configured your own."` //nolint:lll // a tag cannot be wrapped
	SealKeyFile string          `name:"seal-key-file" env:"CAIRN_SEAL_KEY_FILE" placeholder:"FILE" help:"For encrypted objects: the file with your own seal key, if you configured one."`
	MetadataKey string          `name:"metadata-key" placeholder:"FILE" help:"For encrypted object names: metadata.key from the node's data directory."`

	exported escrow.StartKeys // set by objectKeys
}

// salvageKeyFlags say where the keys of objects are.
type salvageKeyFlags struct {
	Keys       string `name:"keys" placeholder:"FILE" help:"If the seal key is lost: a backup of all keys, created by 'cairn keys export'."`
	Passphrase string `name:"passphrase" placeholder:"@FILE|-|env:VAR" help:"Where to read the passphrase of --keys."`
}

// objectKeys are the keys that drives keep for their objects, or those of a backup. What can't be had is missed by the
// objects that need it, and said once.
func (g *salvageGetCmd) objectKeys(d Deps) (kms.SalvageKeys, error) {
	all := kms.SalvageKeys{}
	if g.From.Keys != "" {
		text, err := readExport(g.From.Keys, g.From.Passphrase)
		if err != nil {
			return nil, err
		}
		if g.What.exported, err = escrow.StartKeysOf(text); err != nil {
			return nil, err
		}
		if all, err = kms.SalvageKeysOfBackup(text); err != nil || g.What.exported.Store == "" {
			return all, err
		}
	}
	seals := func(storeID string) ([]seal.Key, error) {
		keys, err := g.What.seals()
		if err != nil {
			return nil, err
		}
		own, err := escrow.OwnSealKeys(vfsx.OS(), g.What.DataDir, storeID)
		return append(keys, own...), err
	}
	for _, dir := range g.What.Drives {
		keys, err := escrow.RecoveryKeysOf(vfsx.OS(), dir, seals)
		if errors.Is(err, fs.ErrNotExist) {
			continue // nothing was encrypted yet
		}
		if err != nil {
			terminal.Fprintf(d.Stderr, "%s: cannot decrypt objects with its keys: %v (--seal-key-file, --data-dir or --keys)\n", dir, err)
		}
		all.Add(keys)
	}
	return all, nil
}

// fileSystem is the system's, with the names of objects where drives hide them.
func (f *salvageFlags) fileSystem(dirs []string) (vfsx.FS, error) {
	plain := vfsx.OS()
	cfg := vfsx.EncryptedConfig{Seals: f.seals}
	for _, dir := range dirs {
		if vfsx.HasFileKeys(plain, dir) {
			cfg.Dirs = append(cfg.Dirs, vfsx.EncryptedDir{Path: dir, Drive: true})
		}
	}
	if len(cfg.Dirs) == 0 {
		return plain, nil
	}
	encrypted, err := vfsx.NewEncrypted(plain, cfg)
	if err != nil {
		return nil, usage(fmt.Errorf("%w. For salvage, name more drives, or use --data-dir, --seal-key-file or --metadata-key", err))
	}
	return encrypted, nil
}

func (f *salvageFlags) seals() ([]seal.Key, error) {
	c := config.Config{SealKeyFile: f.SealKeyFile}
	keys, err := c.SealKeys()
	if err != nil {
		return nil, err
	}
	saved := f.exported
	saved.SealKeys = append(keys, saved.SealKeys...)
	keys = escrow.SealKeysOfNode(vfsx.OS(), f.DataDir, f.Drives, saved)
	if f.MetadataKey == "" {
		return keys, nil
	}
	b, err := os.ReadFile(f.MetadataKey)
	if err != nil {
		return nil, err
	}
	if len(b) != len(seal.Key{}) {
		return nil, fmt.Errorf("%s does not contain a metadata key", f.MetadataKey)
	}
	return append(keys, seal.Key(b)), nil
}

func (f *salvageFlags) scan(ctx context.Context, d Deps, keys salvage.Keys) (*salvage.Found, error) {
	var dirs []string
	for _, dir := range f.Drives {
		path, err := filepath.Abs(dir)
		if err != nil {
			return nil, err
		}
		dirs = append(dirs, path)
	}
	want := salvage.Filter{Bucket: storage.BucketID(f.Bucket), Prefix: f.Prefix}
	since, err := d.readTime("--since", f.Since, timeRules{})
	if err != nil {
		return nil, err
	}
	if !since.IsZero() {
		want.SinceMS = since.UnixMilli()
	}
	fsys, err := f.fileSystem(dirs)
	if err != nil {
		return nil, err
	}
	last := d.Now()
	found, err := salvage.Scan(ctx, fsys, dirs, want, keys, func(p salvage.Progress) {
		if t := d.Now(); t.Sub(last) >= progressEvery {
			last = t
			terminal.Fprintf(d.Stderr, "salvage: %d of %d extents read, %d shards\n", p.Extents, p.Of, p.Shards)
		}
	})
	if errs.Is(err, errs.InvalidArgument) {
		err = usage(err)
	}
	return found, err
}

// salvaged is a line about one version or fragment.
type salvaged struct {
	Bucket   uint64    `json:"bucket"`
	Key      string    `json:"key"`
	Write    string    `json:"write"`
	Written  time.Time `json:"written"`
	Bytes    int64     `json:"bytes"`
	Pieces   int       `json:"pieces"`             // more than one: each has a line, and they may hold the same bytes twice
	Fragment string    `json:"fragment,omitempty"` // why it is no whole object, or may be none
	Lacks    string    `json:"lacks,omitempty"`    // why it cannot be read completely
	File     string    `json:"file,omitempty"`     // of get
}

// damagedRange is a line about a range of a drive that cannot be read.
type damagedRange struct {
	Extent string `json:"extent"`
	Offset int64  `json:"offset"`
	Bytes  int64  `json:"bytes"`
	Lacks  string `json:"lacks"`
}

const damageEffect = "this range is damaged, so an object or the newest version of a key may be missing"

func describeDamage(found *salvage.Found) string {
	return fmt.Sprintf("objects or their newest versions may be missing, because the drives have damaged ranges (%d)", len(found.Damaged))
}

func describe(o *salvage.Object) salvaged {
	s := salvaged{
		Bucket: uint64(o.Owner.Bucket), Key: string(o.Owner.Key), Write: o.Owner.Write.String(), Written: time.UnixMilli(o.TimeMS).UTC(),
		Bytes: o.Bytes(), Pieces: max(o.Pieces, 1), Lacks: o.Lacks(),
	}
	switch o.Kind {
	case salvage.Version:
	case salvage.Part:
		s.Fragment = fmt.Sprintf(
			"part %d of an upload that was not completed, was completed before format 7, or has lost its list of parts", o.Number)
	case salvage.Unproven:
		s.Fragment = "written before cairn 0.7.0, so it may be compressed, or only a part of the object"
	case salvage.Piece:
		s.Fragment = fmt.Sprintf("piece %d of %d of a write from before cairn 0.7.0", o.Number, o.Pieces)
	}
	return s
}

type salvageListCmd struct {
	What salvageFlags `embed:""`
	JSON bool         `name:"json" lines:"" help:"Print one line of JSON for each object, for programs."`
}

// Help is shown under the usage line.
func (salvageListCmd) Help() string {
	return "Reads only the drives and changes nothing. A server may be using them. Each line is one version: bucket number, time, bytes, " +
		"key. The versions of a key are ordered by time. Fragments, such as the parts of an unfinished upload, are marked. Deletes and " +
		"objects of up to 1 KiB exist only in the metadata, so even the last version of a key can be outdated." + `

  cairn salvage list /mnt/disk1 /mnt/disk2 /mnt/disk3`
}

// Run is called by kong.
func (l *salvageListCmd) Run(ctx context.Context, d Deps) error {
	found, err := l.What.scan(ctx, d, nil)
	if err != nil {
		return err
	}
	out := bufio.NewWriter(d.Stdout)
	enc := terminal.NewEncoder(out)
	for i := range found.Objects {
		s := describe(&found.Objects[i])
		switch {
		case l.JSON:
			err = enc.Encode(s)
		case s.Lacks != "":
			_, err = terminal.Fprintf(out, "%d\t%s\t%d\t%s   cannot be read: %s\n", s.Bucket, s.Written.Format(time.RFC3339), s.Bytes, s.Key, s.Lacks)
		case s.Fragment != "":
			_, err = terminal.Fprintf(out, "%d\t%s\t%d\t%s   fragment: %s\n", s.Bucket, s.Written.Format(time.RFC3339), s.Bytes, s.Key, s.Fragment)
		default:
			_, err = terminal.Fprintf(out, "%d\t%s\t%d\t%s\n", s.Bucket, s.Written.Format(time.RFC3339), s.Bytes, s.Key)
		}
		if err != nil {
			return err
		}
	}
	if len(found.Damaged) > 0 {
		terminal.Fprintf(d.Stderr, "%s\n", describeDamage(found))
	}
	return out.Flush()
}

type salvageGetCmd struct {
	What salvageFlags    `embed:""`
	From salvageKeyFlags `embed:""`
	To   string          `name:"output" short:"o" required:"" placeholder:"FOLDER" help:"An empty directory. The file salvaged.jsonl in it lists the object of each file."` //nolint:lll // a tag cannot be wrapped

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (salvageGetCmd) Help() string {
	return "Copies each object that 'cairn salvage list' shows to a file named after its key, with percent escapes, and its time. " +
		"The drives do not show which version is current. Missing or corrupt shards are rebuilt from the others. The names of " +
		"fragments end with @incomplete, @partN, @pieceN or @unproven, and the exit code is then 3. It is also 3 if a drive has a " +
		"damaged range." + `

Every drive has the keys of its encrypted objects, encrypted with a seal key. A majority of the store's drives can restore that seal key. With fewer drives, specify the data directory or your own seal key. Objects with SSE-C, or with keys in a key service, cannot be read.

  cairn salvage get --output /tmp/found --prefix photos/ /mnt/disk1 /mnt/disk2 /mnt/disk3`
}

// Run is called by kong.
func (g *salvageGetCmd) Run(ctx context.Context, d Deps) (err error) {
	if names, err := os.ReadDir(g.To); err == nil && len(names) > 0 {
		return usage(fmt.Errorf("%s is not empty: choose another directory", g.To))
	}
	keys, err := g.objectKeys(d)
	if err != nil {
		return err
	}
	found, err := g.What.scan(ctx, d, keys.Find)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(g.To, 0o700); err != nil {
		return err
	}
	index, err := os.OpenFile(filepath.Join(g.To, "salvaged.jsonl"), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, index.Close()) }()
	enc := terminal.NewEncoder(index)
	problems, written, size := 0, 0, int64(0)
	for i := range found.Objects {
		s, err := g.saveObject(ctx, found, &found.Objects[i], keys.Find)
		if err != nil {
			return err
		}
		if problem := cmp.Or(s.Lacks, s.Fragment); problem != "" {
			problems++
			terminal.Fprintf(d.Stderr, "%s: %s\n", s.Key, problem)
		}
		if s.File != "" {
			written++
			size += s.Bytes
		}
		if err := enc.Encode(s); err != nil {
			return err
		}
	}
	for _, r := range found.Damaged {
		if err := enc.Encode(damagedRange{Extent: r.Path, Offset: r.Off, Bytes: r.Bytes, Lacks: damageEffect}); err != nil {
			return err
		}
	}
	d.setResult(map[string]any{"files": written, "bytes": size})
	terminal.Fprintf(d.Stdout, "%d files, %s, in %s\n", written, status.Bytes(size), g.To)
	terminal.Fprintf(d.Stderr, "Deletes and objects of up to 1 KiB exist only in the metadata, so even a key's last file can be outdated. "+
		"If you have left out drives of the store, objects that only those have are missing.\n")
	var all []string
	if problems > 0 {
		all = append(all, fmt.Sprintf("%d could not be read as whole objects", problems))
	}
	if len(found.Damaged) > 0 {
		all = append(all, describeDamage(found))
	}
	if len(all) > 0 {
		return &codedError{ExitProblems, fmt.Errorf("%s: salvaged.jsonl names them", strings.Join(all, "; "))}
	}
	return nil
}

// saveObject copies an object to a file. The file gets its final name last, so that an interruption leaves no fragment with
// the name of an object. If nothing can be read, it leaves no file.
func (g *salvageGetCmd) saveObject(ctx context.Context, found *salvage.Found, o *salvage.Object, keys salvage.Keys) (salvaged, error) {
	s := describe(o)
	incomplete := filepath.Join(g.To, fileName(o, false))
	f, err := os.OpenFile(incomplete, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return s, err
	}
	copied, err := found.Copy(ctx, o, keys, f)
	if err = errors.Join(err, f.Close()); err != nil || copied.Bytes == 0 {
		s.Bytes, s.Lacks = 0, copied.Lacks
		return s, errors.Join(err, os.Remove(incomplete))
	}
	s.Bytes, s.Lacks, s.File = copied.Bytes, copied.Lacks, fileName(o, copied.Lacks == "")
	if s.Lacks != "" {
		return s, nil
	}
	return s, os.Rename(incomplete, filepath.Join(g.To, s.File))
}

// fileNameMax leaves room for all suffixes within the 255 bytes that file systems take.
const fileNameMax = 200

// fileName returns the name of an object's file. None has the name of its key alone, which would claim that it is the
// current version. The time makes the files of a key sort in their order.
func fileName(o *salvage.Object, complete bool) string {
	key := string(o.Owner.Key)
	name := fmt.Sprintf("%d-%s", o.Owner.Bucket, strings.ReplaceAll(url.PathEscape(key), "@", "%40"))
	if len(name) > fileNameMax {
		sum := sha256.Sum256([]byte(key))
		name = name[:fileNameMax-34] + "~" + hex.EncodeToString(sum[:16])
	}
	name += fmt.Sprintf("@%s-%08x", time.UnixMilli(o.TimeMS).UTC().Format("20060102T150405.000"), crc32.ChecksumIEEE(o.Owner.Write[:]))
	switch o.Kind {
	case salvage.Version:
	case salvage.Part:
		name += fmt.Sprintf("@part%d", o.Number)
	case salvage.Unproven:
		name += "@unproven"
	case salvage.Piece:
		name += fmt.Sprintf("@piece%d", o.Number)
	}
	if !complete {
		name += "@incomplete"
	}
	return name
}

// releaseWait is how long the command waits for the search for data that restored objects need. While drives are
// missing, the search takes three minutes or more.
const releaseWait = 10 * time.Minute

func isUnavailable(err error) bool {
	var refused *admin.RefusedError
	return errors.As(err, &refused) && refused.Status == http.StatusServiceUnavailable
}

type salvageReleaseCmd struct {
	yesFlag `embed:""`
	Force   bool       `name:"force" help:"Release the data even if objects lack data after a last search. They stay unreadable."`
	Flags   adminFlags `embed:""`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (salvageReleaseCmd) Help() string {
	return `After 'cairn restore metadata', the drives keep all data that was written after the backup, although no object refers to it. First copy the data that you need with 'cairn salvage get'. Then run this command: the next scrub deletes the rest. The command first checks all objects and uploads, and refuses while one of them lacks data or a drive is down.`
}

// Run is called by kong.
func (r *salvageReleaseCmd) Run(ctx context.Context, d Deps) error {
	client, err := r.Flags.client(d)
	if err != nil {
		return err
	}
	release := func(ctx context.Context) (bool, error) {
		out, err := admin.ReleaseUnnamed.Call(ctx, client, r.Force)
		return out.Released, err
	}
	released, err := release(ctx)
	for end, told := d.Now().Add(releaseWait), false; isUnavailable(err) && d.Now().Before(end); released, err = release(ctx) {
		if !told {
			told = true
			terminal.Fprintf(d.Stderr, "waiting for the server: %v\n", err)
		}
		if !retry.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
	if err != nil {
		return explain(client, err)
	}
	text := "nothing to release: the metadata of this store was not restored, or its old data was released before"
	if released {
		text = "released: the next scrub deletes data that belongs to no object"
	}
	_, err = terminal.Fprintln(d.Stdout, text)
	return err
}
