package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/storage/base/terminal"
	"cairn/storage/base/textfile"
)

type siteCmd struct {
	Add    siteAddCmd    `cmd:"" effect:"removes" help:"Test and register another store as a site."`
	List   siteListCmd   `cmd:"" effect:"reads" help:"Show the registered sites."`
	Test   siteTestCmd   `cmd:"" effect:"changes" help:"Test the connection, credentials and clock of a site."`
	Remove siteRemoveCmd `cmd:"" effect:"removes" help:"Remove a site that no backup, tier or replication rule uses."`
}

type siteAddCmd struct {
	yesFlag     `embed:""`
	Flags       adminFlags `embed:""`
	Name        string     `arg:"" name:"name" help:"The site's name. Replication rules refer to it: arn:aws:s3:NAME::BUCKET."`
	Endpoint    string     `name:"endpoint" required:"" placeholder:"URL" help:"The site's S3 address, such as https://s3.east.example.com."`
	AccessKey   string     `name:"access-key" required:"" placeholder:"KEY" help:"The access key of a user at the site."`
	SecretFile  string     `name:"secret-key-file" required:"" placeholder:"FILE" help:"A text file with that user's secret key, or - for the standard input."`
	TokenFile   string     `name:"session-token-file" placeholder:"FILE" help:"A text file with the session token of temporary credentials."`
	Kind        string     `name:"kind" enum:"cairn,s3" default:"cairn" help:"cairn, or s3 for any other S3 store."`
	Bucket      string     `name:"bucket" placeholder:"BUCKET" help:"For replication to --kind s3: a bucket there, in which cairn writes and deletes test objects."`              //nolint:lll // a tag cannot be wrapped
	CA          string     `name:"ca" placeholder:"FILE" help:"The certificate (PEM) of the authority that signed the site's certificate. By default, the system's authorities."` //nolint:lll // a tag cannot be wrapped
	Region      string     `name:"region" placeholder:"REGION" help:"The site's region. By default, cairn asks the site."`
	NoTLS       bool       `name:"no-tls" help:"Allow an http:// endpoint. Anyone on the network can then read the replicated objects."`
	VirtualHost bool       `name:"virtual-host" help:"Put the bucket into the host name instead of the path."`
	Unencrypted bool       `name:"allow-unencrypted" help:"For --kind s3: if the site cannot encrypt, store encrypted objects there without encryption. By default, they fail."`
	Without     []string   `name:"without" placeholder:"FEATURE" help:"For --kind s3: do without a feature, such as object-lock, if the site denies it to this user."`  //nolint:lll // a tag cannot be wrapped
	Limit       string     `name:"bandwidth" placeholder:"RATE" help:"The most that the whole store sends to the site, such as 10MB/s. By default, there is no limit."` //nolint:lll // a tag cannot be wrapped
	Replace     bool       `name:"replace" help:"Replace all settings and keys of an existing site of that name. Its rules and queues stay."`
	JSON        bool       `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (siteAddCmd) Help() string {
	return `The server tests the site first, and registers it only if it works. It stores the secret key encrypted. ` +
		`Nothing is sent until you use the site: see 'cairn backup start' and 'cairn replication add'.

  cairn site add east --endpoint https://s3.east.example.com --access-key KEY --secret-key-file east.secret`
}

func (a *siteAddCmd) removal() string {
	if !a.Replace {
		return ""
	}
	return fmt.Sprintf("This replaces all settings and keys of site %s, if it exists. "+
		"Its rules, backups and tiers then use the new endpoint.", a.Name)
}

// Run is called by kong.
func (a *siteAddCmd) Run(ctx context.Context, d Deps) error {
	spec, err := a.spec()
	if err != nil {
		return usage(err)
	}
	client, err := a.Flags.client(d)
	if err != nil {
		return err
	}
	test, err := admin.PutSite.Call(ctx, client, admin.PutSiteRequest{Name: a.Name, Spec: spec})
	if err != nil {
		return explain(client, err)
	}
	if a.JSON {
		return printJSON(d.Stdout, test)
	}
	show.SiteTest(d.Stdout, &test)
	next := fmt.Sprintf("to replicate a bucket to it, run 'cairn replication add BUCKET %s'", a.Name)
	switch {
	case test.Site.Untested && a.Replace:
		next = "'cairn status' shows the state of a backup or tier there"
	case test.Site.Untested:
		next = fmt.Sprintf("to back up the store there, run 'cairn backup start %s/BUCKET'", a.Name)
	case a.Replace:
		next = "'cairn replication status' shows what replicates to it"
	}
	_, err = terminal.Fprintf(d.Stdout, "registered site %s: %s\n", a.Name, next)
	return err
}

func (a *siteAddCmd) spec() (*admin.SiteSpec, error) {
	spec := &admin.SiteSpec{
		Kind: a.Kind, Endpoint: a.Endpoint, Region: a.Region, AccessKey: strings.TrimSpace(a.AccessKey), NoTLS: a.NoTLS,
		VirtualHost: a.VirtualHost, AllowUnencrypted: a.Unencrypted, Bucket: a.Bucket, Replace: a.Replace, Without: a.Without,
	}
	var err error
	if a.Limit != "" {
		if spec.BytesPerSecond, err = parseBandwidth(a.Limit); err != nil {
			return nil, err
		}
	}
	if spec.CA, err = readCA(a.CA); err != nil {
		return nil, err
	}
	if spec.SecretKey, err = readSecretKey(a.SecretFile); err != nil {
		return nil, err
	}
	if a.TokenFile != "" {
		spec.SessionToken, err = readSecretFile("--session-token-file", "session token", a.TokenFile)
	}
	return spec, err
}

// parseBandwidth reads the flag --bandwidth. It rejects Mb/s and Mbit/s: taken for bytes, they would allow eight times as much.
func parseBandwidth(rate string) (int64, error) {
	var size config.Size
	if text := strings.TrimSuffix(rate, "/s"); strings.HasSuffix(text, "b") || size.UnmarshalText([]byte(text)) != nil || size < 0 {
		return 0, fmt.Errorf("--bandwidth is %q: use bytes per second, such as 10MB/s or 512KiB/s", rate)
	}
	return int64(size), nil
}

// readSecretKey reads the file of the flag --secret-key-file.
func readSecretKey(file string) (string, error) {
	return readSecretFile("--secret-key-file", "secret key", file)
}

// readSecretFile reads the one line of a file that a flag names.
func readSecretFile(flag, content, file string) (string, error) {
	if file != "-" {
		file = "@" + file
	}
	secret, err := readSecret(file, os.Stdin)
	if errors.Is(err, fs.ErrNotExist) { // the flag's value may be the secret itself
		return "", fmt.Errorf("%s: the file does not exist. Specify a file that contains the %s, or - for the standard input", flag, content)
	}
	if err == nil {
		secret, err = textfile.Line(secret)
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", flag, err)
	}
	return secret, nil
}

// readCA reads the file of the flag --ca, if there is one.
func readCA(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	ca, err := textfile.ReadPEM(path)
	if err != nil {
		return "", fmt.Errorf("--ca: %w", err)
	}
	if strings.Contains(string(ca), "PRIVATE KEY-----") {
		return "", fmt.Errorf("--ca: %s contains a private key: use a file with only the certificate", path)
	}
	return string(ca), nil
}

type siteListCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (l *siteListCmd) Run(ctx context.Context, d Deps) error {
	client, err := l.Flags.client(d)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	all, err := admin.ListSites.Call(ctx, client, admin.None{})
	if err != nil {
		return explain(client, err)
	}
	if l.JSON {
		return printJSON(d.Stdout, all)
	}
	show.Sites(d.Stdout, all)
	return nil
}

type siteTestCmd struct {
	Flags  adminFlags `embed:""`
	Name   string     `arg:"" name:"name" help:"The site."`
	Bucket string     `name:"bucket" placeholder:"BUCKET" help:"For a site of kind s3: the bucket to test with. By default, the destination of a rule."` //nolint:lll // a tag cannot be wrapped
	JSON   bool       `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (siteTestCmd) Help() string {
	return `The server repeats the test of 'cairn site add'. The exit code is 0 if the site works. cairn tests the permissions for each destination bucket every minute: 'cairn replication status' shows the result.`
}

// Run is called by kong.
func (t *siteTestCmd) Run(ctx context.Context, d Deps) error {
	client, err := t.Flags.client(d)
	if err != nil {
		return err
	}
	test, err := admin.TestSite.Call(ctx, client, admin.SiteQuery{Site: t.Name, Bucket: t.Bucket})
	if err != nil {
		return explain(client, err)
	}
	if t.JSON {
		return printJSON(d.Stdout, test)
	}
	show.SiteTest(d.Stdout, &test)
	return nil
}

type siteRemoveCmd struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`
	Name    string     `arg:"" name:"name" help:"The site."`

	messageFlag `embed:""`
}

func (r *siteRemoveCmd) removal() string {
	return fmt.Sprintf("This deletes the settings and keys of site %s. Its objects stay there.", r.Name)
}

// Run is called by kong.
func (r *siteRemoveCmd) Run(ctx context.Context, d Deps) error {
	client, err := r.Flags.client(d)
	if err != nil {
		return err
	}
	if err := admin.RemoveSite.Call(ctx, client, r.Name); err != nil {
		return explain(client, err)
	}
	_, err = terminal.Fprintf(d.Stdout, "removed site %s\n", r.Name)
	return err
}
