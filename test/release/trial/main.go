// Command trial tries a provider with a scratch store: site, rounds, drill and pruning. It writes only below a new prefix of
// the bucket, and deletes that again. docs/guides/offsite-trial.md explains it.
package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"cairn/server/recovery/offsite/repository"
	"cairn/server/replication/site"
	"cairn/storage/base/errs"
	"cairn/storage/base/retry"
)

const (
	stepTimeout = 10 * time.Minute
	localBucket = "trial"
)

// trial is one run.
type trial struct {
	cairn, bucket, region         string
	secretFile, tokenFile, caFile string
	site                          site.Site

	dir, passphrase string
	store           *process
	objects         map[string][]byte
	link            *site.Link
	place           *repository.Bucket
	repo            *repository.Repository
	wrote           bool // the provider may have files of the trial
	newBucket       bool // the provider had no such bucket
}

func main() {
	t := &trial{site: site.Site{Name: "cloud", Kind: site.S3}, passphrase: rand.Text(), objects: map[string][]byte{}}
	flag.StringVar(&t.cairn, "cairn", "bin/cairn", "the binary to try")
	flag.StringVar(&t.site.Endpoint, "endpoint", "", "the provider's S3 address (required)")
	flag.StringVar(&t.site.AccessKey, "access-key", "", "an access key at the provider (required)")
	flag.StringVar(&t.secretFile, "secret-key-file", "", "a file with its secret key (required)")
	flag.StringVar(&t.bucket, "bucket", "", "a bucket at the provider; cairn creates it if it is missing (required)")
	flag.StringVar(&t.tokenFile, "session-token-file", "", "a file with the session token of temporary credentials")
	flag.StringVar(&t.caFile, "ca", "", "the authority (PEM) that signed the provider's certificate")
	flag.StringVar(&t.region, "region", "", "the provider's region; by default, cairn asks the provider")
	flag.BoolVar(&t.site.Plaintext, "no-tls", false, "allow an http:// endpoint")
	flag.BoolVar(&t.site.VirtualHost, "virtual-host", false, "put the bucket into the host name instead of the path")
	flag.Parse()
	if t.site.Endpoint == "" || t.site.AccessKey == "" || t.secretFile == "" || t.bucket == "" || flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	if err := t.run(); err != nil {
		fmt.Println("\nThe trial has failed:", errs.Message(err))
		os.Exit(1)
	}
	fmt.Println("\nThe trial has passed.")
}

func (t *trial) run() (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := t.prepare(); err != nil {
		return err
	}
	if t.dir, err = os.MkdirTemp("", "cairn-trial-"); err != nil {
		return err
	}
	defer os.RemoveAll(t.dir)
	for _, s := range []struct {
		name string
		run  func(context.Context) error
	}{{"Site", t.addSite}, {"Rounds", t.writeRounds}, {"Settings", t.showPolicy}, {"Drill", t.drill}, {"Pruning", t.prune}} {
		if err = step(ctx, s.name, s.run); err != nil {
			break
		}
	}
	stop() // a further signal ends the program
	t.store.stop()
	if !t.wrote {
		return err
	}
	return errors.Join(err, step(context.Background(), "Cleanup", t.cleanUp))
}

func step(ctx context.Context, name string, run func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	fmt.Printf("\n== %s\n", name)
	if err := run(ctx); err != nil {
		return fmt.Errorf("%s: %w", strings.ToLower(name), err)
	}
	return nil
}

// prepare checks the flags. It sends nothing.
func (t *trial) prepare() (err error) {
	for file, text := range map[*string]*string{&t.secretFile: &t.site.SecretKey, &t.tokenFile: &t.site.SessionToken, &t.caFile: &t.site.CA} {
		if *file == "" {
			continue
		}
		content, err := os.ReadFile(*file)
		if err != nil { // without its name, which may be the secret itself
			return fmt.Errorf("cannot read the secret key, the session token or the authority from its file: %w", errors.Unwrap(err))
		}
		*text = strings.TrimSpace(string(content))
	}
	t.site.Region = cmp.Or(t.region, site.DefaultRegion)
	if t.link, err = site.NewLink(t.site, nil, time.Now); err != nil {
		return err
	}
	t.place = &repository.Bucket{Meter: &repository.Meter{}, Link: func(context.Context) (*site.Link, error) { return t.link, nil }}
	t.place.Location, err = repository.ParseLocation(t.site.Name + "/" + t.bucket + "/cairn-trial-" + strings.ToLower(rand.Text()[:12]))
	return err
}

// account returns the flags with which cairn reaches the provider.
func (t *trial) account(regionFlag string) []string {
	flags := []string{"--endpoint", t.site.Endpoint, "--access-key", t.site.AccessKey, "--secret-key-file", t.secretFile}
	for name, value := range map[string]string{regionFlag: t.region, "--session-token-file": t.tokenFile, "--ca": t.caFile} {
		if value != "" {
			flags = append(flags, name, value)
		}
	}
	return append(flags, fmt.Sprint("--no-tls=", t.site.Plaintext), fmt.Sprint("--virtual-host=", t.site.VirtualHost))
}

func (t *trial) addSite(ctx context.Context) (err error) {
	if t.store, err = t.start(ctx, "store", "server"); err != nil {
		return err
	}
	return t.store.show(ctx, append([]string{"site", "add", t.site.Name, "--kind", "s3"}, t.account("--region")...)...)
}

// writeRounds writes two rounds, of which the second reuses files of the first. The large object needs two packs.
func (t *trial) writeRounds(ctx context.Context) error {
	_, err := t.place.Now(ctx)
	t.newBucket, t.wrote = errors.Is(err, repository.ErrNoBucket), true
	if _, err := t.store.send(ctx, http.MethodPut, "", nil); err != nil {
		return err
	}
	for _, sizes := range []map[string]int{{"tiny": 10, "small": 200_000, "large": 18 << 20}, {"small": 300_000}} {
		for key, size := range sizes {
			t.objects[key] = make([]byte, size)
			rand.Read(t.objects[key]) // never fails
			if _, err := t.store.send(ctx, http.MethodPut, key, t.objects[key]); err != nil {
				return err
			}
		}
		if err := t.store.show(ctx, "backup", "start", t.place.Location.String(), "--passphrase", "env:PASSPHRASE", "--wait"); err != nil {
			return err
		}
	}
	return errors.Join(t.store.show(ctx, "backup", "list"), t.store.show(ctx, "verify", "--sample", "1"))
}

func (t *trial) showPolicy(ctx context.Context) (err error) {
	if t.repo, _, err = t.place.Open(ctx, t.passphrase); err != nil {
		return err
	}
	last, files, err := t.list(ctx)
	if err != nil {
		return err
	}
	p, err := t.repo.Policy(ctx, last, files)
	if err != nil {
		return err
	}
	if p.Exposure == "" {
		fmt.Println("The key cannot destroy a backup in this bucket.")
	} else {
		fmt.Printf("The key could destroy a backup in this bucket, because %s.\n", p.Exposure)
	}
	if p.Hoards {
		fmt.Println("Deletes only hide files, and no rule frees them. Add a rule that expires noncurrent versions.")
	}
	if p.Expiry != "" {
		return fmt.Errorf("a lifecycle rule of the provider would delete the backup (%s): remove that rule", p.Expiry)
	}
	fmt.Println("The provider announces no expiry.")
	return nil
}

// list returns the last manifest, and the other files.
func (t *trial) list(ctx context.Context) (last repository.RoundName, files repository.Files, err error) {
	rounds, err := t.repo.Rounds(ctx)
	if err != nil {
		return last, files, err
	}
	if len(rounds) == 0 {
		return last, files, errors.New("the provider lists no round")
	}
	files, err = t.repo.Files(ctx)
	return rounds[len(rounds)-1].RoundName, files, err
}

func (t *trial) drill(ctx context.Context) error {
	t.store.stop()
	at := t.place.Location
	args := []string{"restore", "store", "s3://" + at.Bucket + "/" + at.Prefix, "--passphrase", "env:PASSPHRASE", "--read-only"}
	drill, err := t.start(ctx, "drill", append(args, t.account("--site-region")...)...)
	if err != nil {
		return err
	}
	defer drill.stop()
	for key, want := range t.objects {
		got, err := drill.send(ctx, http.MethodGet, key, nil)
		if err != nil {
			return fmt.Errorf("cannot read the object %q: %w", key, err)
		}
		if !bytes.Equal(got, want) {
			return fmt.Errorf("the object %q has other bytes than the original", key)
		}
	}
	fmt.Printf("All %d objects have the bytes of the originals.\n", len(t.objects))
	return nil
}

// prune runs the store's own pruning, as it would a year after 'cairn backup forget'.
func (t *trial) prune(ctx context.Context) error {
	const listingStep, year = 2 * time.Second, 365 * 24 * time.Hour
	last, before, err := t.list(ctx)
	if err != nil {
		return err
	}
	retry.Sleep(ctx, listingStep) // only older files are due, and listings have whole seconds
	forgotten := repository.RoundName{Writer: last.Writer, Number: last.Number + 1, Kind: repository.Forgotten, KeepDays: last.KeepDays}
	if err := t.repo.PutManifest(ctx, &repository.Manifest{Name: forgotten}); err != nil {
		return err
	}
	now, err := t.repo.Now(ctx)
	if err != nil {
		return err
	}
	if _, err := t.repo.Prune(ctx, cmp.Or(now, time.Now()).Add(year), func(context.Context) error { return nil }); err != nil {
		return err
	}
	rounds, err := t.repo.Rounds(ctx)
	if err != nil {
		return err
	}
	after, err := t.repo.Files(ctx)
	if err != nil {
		return err
	}
	if left := len(rounds.Restorable()) + after.Count(); left > 0 {
		return fmt.Errorf("the provider still lists %d files that have expired", left)
	}
	fmt.Printf("The pruning has deleted the rounds and their %d files.\n", before.Count())
	return nil
}
