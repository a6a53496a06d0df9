package cli

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/recovery/backup"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/base/terminal"
	"cairn/storage/drive/vfsx"
)

type backupCmd struct {
	Start    backupStartCmd    `cmd:"" effect:"changes" help:"Back up the whole store to a bucket at a site, now and regularly."`
	Stop     backupStopCmd     `cmd:"" effect:"changes" help:"Stop the regular backup. Its rounds stay in the bucket."`
	List     backupListCmd     `cmd:"" effect:"reads" help:"Show the rounds that can be restored, and other writers."`
	Forget   backupForgetCmd   `cmd:"" effect:"removes" help:"Let the last rounds of a store that is gone expire."`
	Metadata backupMetadataCmd `cmd:"" effect:"reads" help:"Back up the metadata of buckets and objects to a directory or to a bucket of another store."`
}

// elsewhereFlags specify where a backup is.
type elsewhereFlags struct {
	Endpoint string `name:"endpoint" env:"AWS_ENDPOINT_URL" placeholder:"URL" help:"S3 endpoint of the store with the bucket of s3://BUCKET/PREFIX. Set its credentials with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, only for temporary ones, AWS_SESSION_TOKEN. Set its region with AWS_REGION."`
	NoTLS    bool   `name:"no-tls" help:"Allow an http:// endpoint on another machine."`
}

func (f *elsewhereFlags) place(name string, now func() time.Time) (backup.Location, error) {
	rest, remote := strings.CutPrefix(name, "s3://")
	if !remote {
		path, err := filepath.Abs(name)
		return backup.Folder{FS: vfsx.OS(), Path: path}, err
	}
	bucket, prefix, _ := strings.Cut(rest, "/")
	u, err := url.Parse(strings.TrimRight(f.Endpoint, "/"))
	if bucket == "" || err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, fmt.Errorf("%s: want s3://BUCKET/PREFIX and --endpoint URL, as in https://s3.example.com", name)
	}
	if u.User != nil || strings.ContainsAny(f.Endpoint, "?#") {
		return nil, errors.New("--endpoint must not contain credentials, a query or a fragment: use a URL like https://s3.example.com")
	}
	if u.Scheme == "http" && !f.NoTLS && !isLoopback(f.Endpoint) {
		return nil, errors.New("without TLS, anyone on the network can read or change the requests: " +
			"use an https endpoint, or allow that with --no-tls")
	}
	keys := sigv4.Keys{
		AccessKey: os.Getenv("AWS_ACCESS_KEY_ID"), SecretKey: os.Getenv("AWS_SECRET_ACCESS_KEY"), Token: os.Getenv("AWS_SESSION_TOKEN"),
	}
	if keys.AccessKey == "" || keys.SecretKey == "" {
		return nil, errors.New("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to the credentials of the store that contains the backup")
	}
	region := cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), config.Default().Region)
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		prefix += "/"
	}
	s3 := client.New(u, region, keys, http.DefaultTransport.RoundTrip, now).WithPatience(client.LongPatience)
	return remotePlace{s3, bucket, prefix}, nil
}

// remotePlace is a part of a bucket.
type remotePlace struct {
	s3     *client.Client
	bucket string
	prefix string // empty, or with a slash at the end
}

func (p remotePlace) String() string { return p.s3.Endpoint.String() + "/" + p.bucket + "/" + p.prefix }

// List implements backup.Location. Deeper objects belong to other prefixes.
func (p remotePlace) List(ctx context.Context) (names []string, err error) {
	get := func(query string, out *client.ListResult) error {
		ctx, cancel := context.WithTimeout(ctx, pieceTimeout)
		defer cancel()
		body, err := callS3(ctx, p.s3, &client.Request{Method: http.MethodGet, Bucket: p.bucket, Query: query})
		if err != nil {
			return err
		}
		return xml.Unmarshal(body, out)
	}
	for e, err := range client.List(client.ListQuery{Prefix: p.prefix, Delimiter: "/"}, get) {
		if err != nil {
			return nil, fmt.Errorf("cannot list %s: %w", p, err)
		}
		if name := strings.TrimPrefix(e.Key, p.prefix); name != "" && !e.Folder {
			names = append(names, name)
		}
	}
	return names, nil
}

// Put implements backup.Location.
func (p remotePlace) Put(ctx context.Context, name string, data []byte) error {
	ctx, cancel := context.WithTimeout(ctx, pieceTimeout)
	defer cancel()
	_, err := callS3(ctx, p.s3, &client.Request{Method: http.MethodPut, Bucket: p.bucket, Key: p.prefix + name, Body: data, Idempotent: true})
	return err
}

// Remove implements backup.Location.
func (p remotePlace) Remove(ctx context.Context, name string) error {
	_, err := callS3(ctx, p.s3, &client.Request{Method: http.MethodDelete, Bucket: p.bucket, Key: p.prefix + name, Idempotent: true})
	return err
}

// Get implements backup.Location.
func (p remotePlace) Get(ctx context.Context, name string, max int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, pieceTimeout)
	defer cancel()
	r := &client.Request{Method: http.MethodGet, Bucket: p.bucket, Key: p.prefix + name}
	resp, err := p.s3.Open(ctx, r)
	switch {
	case client.HasCode(err, "NoSuchBucket"):
		return nil, s3RequestError(r, errors.New("the bucket does not exist: create it first"))
	case client.HasStatus(err, http.StatusNotFound):
		return nil, fs.ErrNotExist
	case err != nil:
		return nil, s3RequestError(r, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, s3RequestError(r, errors.New(resp.Status))
	}
	return io.ReadAll(io.LimitReader(resp.Body, max))
}

// pieceTimeout is how long one piece may take.
const pieceTimeout = 5 * time.Minute

type backupMetadataCmd struct {
	Flags     adminFlags     `embed:""`
	To        string         `name:"output" short:"o" required:"" placeholder:"DIR" help:"An empty directory, one with an older backup to replace, or s3://BUCKET/PREFIX of another store."` //nolint:lll // a tag cannot be wrapped
	Elsewhere elsewhereFlags `embed:""`
	Compress  bool           `name:"compress" help:"Compress the backup to about a third of its size."`
	JSON      bool           `name:"json" help:"Print a summary as JSON, for programs."`
}

// Help is shown under the usage line.
func (backupMetadataCmd) Help() string {
	return `Backs up the metadata of a running server: buckets with their settings, versions, tags, locks, the location of the data, ` +
		`and objects of up to 1 KiB. The data of larger objects stays on the drives. The backup is encrypted with a key of the store. ` +
		`The backup contains everything that was acknowledged before it started. Later changes of a key may be included or not. When ` +
		`the backup is complete, it replaces an older one of the same store in the same place.

  cairn backup metadata --output /backup/monday
  cairn restore metadata --from /backup/monday`
}

// backedUp is the running server as a backup.Source. It marks its errors, to distinguish them from errors of the
// destination.
type backedUp struct{ client *admin.Client }

type answerError struct{ error }

func (e *answerError) Unwrap() error { return e.error }

// BackupKey implements backup.Source.
func (s backedUp) BackupKey(ctx context.Context) (backup.Key, error) {
	key, err := admin.BackupKey.Call(ctx, s.client, admin.None{})
	if err != nil {
		err = &answerError{err}
	}
	return key, err
}

// Rows implements backup.Source.
func (s backedUp) Rows(ctx context.Context, from *backup.Pos, w io.Writer) (backup.Answer, error) {
	answer, err := admin.BackupRows.Call(ctx, s.client, from, w)
	if err != nil {
		err = &answerError{err}
	}
	return answer, err
}

// backupSummary is what backup metadata --json prints.
type backupSummary struct {
	Store  string    `json:"store"`
	Began  time.Time `json:"began"`
	Ended  time.Time `json:"ended"`
	Ranges int       `json:"ranges"`
	Rows   int64     `json:"rows"`
	Bytes  int64     `json:"bytes"`
}

// Run is called by kong.
func (b *backupMetadataCmd) Run(ctx context.Context, d Deps) error {
	to, err := b.Elsewhere.place(b.To, d.Now)
	if err != nil {
		return usage(err)
	}
	client, err := b.Flags.client(d)
	if err != nil {
		return err
	}
	m, err := backup.Write(ctx, backedUp{client}, to, backup.Options{Compress: b.Compress, Software: d.Version, Now: d.Now, Progress: tellBytes(d, "backup")})
	if answer, ok := errors.AsType[*answerError](err); ok {
		err = explain(client, answer.error)
	}
	if err != nil {
		return fmt.Errorf("no backup was written: %w", err)
	}
	s := backupSummary{m.Store, m.Began, m.Ended, len(m.Groups) - 1, m.Rows, m.Bytes}
	if b.JSON {
		return terminal.NewEncoder(d.Stdout).Encode(s)
	}
	_, err = terminal.Fprintf(d.Stdout, "backed up store %s to %s: %d rows, %s, as of %s\n", s.Store, to, s.Rows, status.Bytes(s.Bytes), s.Ended.Format(time.RFC3339))
	return err
}

// tellBytes says now and then how far it is.
func tellBytes(d Deps, what string) func(backup.Progress) {
	last := d.Now()
	return func(p backup.Progress) {
		t := d.Now()
		if t.Sub(last) < progressEvery {
			return
		}
		last = t
		if p.Of > 0 {
			terminal.Fprintf(d.Stderr, "%s: %s of %s\n", what, status.Bytes(p.Bytes), status.Bytes(p.Of))
		} else {
			terminal.Fprintf(d.Stderr, "%s: %s\n", what, status.Bytes(p.Bytes))
		}
	}
}

type restoreCmd struct {
	Store    restoreStoreCmd    `cmd:"" effect:"changes" help:"Restore a whole store from an off-site backup, or open that for reading."`
	Metadata restoreMetadataCmd `cmd:"" effect:"removes" help:"Restore lost metadata from a backup, on drives that still have their data."`
	Keys     restoreKeysCmd     `cmd:"" effect:"changes" help:"Restore the keys and the identity in a lost data directory from the drives."`
}

type restoreMetadataCmd struct {
	yesFlag   `embed:""`
	Server    ownSettings    `embed:""`
	From      string         `name:"from" required:"" placeholder:"DIR" help:"The backup: a directory, or s3://BUCKET/PREFIX of another store."`
	Elsewhere elsewhereFlags `embed:""`
	Replace   bool           `name:"replace" help:"Replace existing metadata. It is kept in a separate directory on the drives, but changes since the backup are lost."`
	Lost      []string       `name:"lost" placeholder:"NODE,..." help:"Nodes that are permanently lost. All other nodes must run, to confirm that the metadata is lost."`
	JSON      bool           `name:"json" help:"Print the result as JSON, for programs."`
}

// Help is shown under the usage line.
func (restoreMetadataCmd) Help() string {
	return `For a store that has lost all replicas of its metadata, but whose drives still have their data. Stop the server, run this command with the server's own flags or configuration file, then start the server. In a cluster, do this on one node while cairn runs on all others; they receive the metadata from that node.

Objects, protection levels and zones return to their state at the time of the backup. Data that was written later is still on the drives: 'cairn salvage list' shows it, and cairn keeps it until you run 'cairn salvage release'. Objects that were deleted or overwritten after the backup have lost their data: 'cairn verify' lists them.

  cairn restore metadata --from /backup/monday --data-dir /var/lib/cairn`
}

// restoreSummary is what restore metadata --json prints.
type restoreSummary struct {
	Store   string    `json:"store"`
	AsOf    time.Time `json:"as_of"`
	Buckets int       `json:"buckets"`
	Drives  []string  `json:"drives"`
	Copies  []string  `json:"copies"`
	Missing []string  `json:"missing,omitempty"`
	Aside   string    `json:"aside,omitempty"`
	restoredLevels
}

// Run is called by kong.
func (r *restoreMetadataCmd) Run(ctx context.Context, d Deps) error {
	cfg := r.Server.Config
	err := cfg.Complete()
	var from backup.Location
	if err == nil {
		from, err = r.Elsewhere.place(r.From, d.Now)
	}
	if err != nil {
		return usage(err)
	}
	b, err := backup.Open(ctx, from)
	if err == nil {
		err = b.Verify(ctx, tellBytes(d, "reading the backup")) // before anything is changed
	}
	if err != nil {
		return err
	}
	levels, err := b.Levels(ctx)
	if err != nil {
		return err
	}
	done, err := d.RestoreMetadata(ctx, cfg, b, backup.RestoreOptions{Replace: r.Replace, Lost: r.Lost}, tellBytes(d, "restoring"))
	if errs.Is(err, errs.InvalidArgument) {
		return usage(err)
	}
	if err != nil {
		return err
	}
	s := restoreSummary{b.Store, b.Ended, done.Buckets, done.Drives, done.Copies, done.Missing, done.Aside, restoredLevels(levels)}
	if r.JSON {
		return terminal.NewEncoder(d.Stdout).Encode(s)
	}
	terminal.Fprintf(d.Stdout, "restored the metadata of store %s as of %s: %d buckets, copies on %s\n", s.Store, s.AsOf.Format(time.RFC3339), s.Buckets, strings.Join(s.Copies, ", "))
	if len(s.Missing) > 0 {
		terminal.Fprintf(d.Stdout, "no drive of this store found at %s\n", strings.Join(s.Missing, ", "))
	}
	if s.Aside != "" {
		terminal.Fprintf(d.Stdout, "the previous metadata is in the directory %s of each drive: 'cairn status' shows how to free it\n", s.Aside)
	}
	terminal.Fprintf(d.Stdout, "%s", terminal.Formatted(s.text()))
	_, err = fmt.Fprintln(d.Stdout, "Now start the server. 'cairn verify' then lists objects that lost their data after the backup; 'cairn salvage list DRIVE...' lists data that was written after it.")
	return err
}
