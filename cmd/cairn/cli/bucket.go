package cli

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"text/tabwriter"
	"time"

	"cairn/s3api/client"
	"cairn/s3api/wire/s3err"
	"cairn/storage/base/terminal"
)

type bucketCmd struct {
	Create  bucketCreateCmd  `cmd:"" effect:"changes" help:"Create a private bucket."`
	List    bucketListCmd    `cmd:"" effect:"reads" help:"List the buckets of your account."`
	Show    bucketShowCmd    `cmd:"" effect:"reads" help:"Show the access, versioning and encryption of a bucket."`
	Delete  bucketDeleteCmd  `cmd:"" effect:"removes" help:"Delete an empty bucket."`
	Public  bucketPublicCmd  `cmd:"" effect:"changes" help:"Let everyone download the objects of a bucket, without credentials."`
	Private bucketPrivateCmd `cmd:"" effect:"removes" help:"End public access to a bucket, its website and its share links."`

	History bucketHistoryCmd `cmd:"" effect:"removes" help:"Show or choose for how long a bucket keeps removed versions."`
	Changes bucketChangesCmd `cmd:"" effect:"reads" help:"Show a bucket's writes and deletes over time."`
	Restore bucketRestoreCmd `cmd:"" effect:"removes" help:"Make a bucket or a folder look as it did at an earlier time."`
	Purge   bucketPurgeCmd   `cmd:"" effect:"removes" help:"Delete versions from a bucket's history before their end."`
}

// bucketArg is in the commands that work on one bucket through S3, so they have the permissions and audit records of
// any other client.
type bucketArg struct {
	Flags  s3Flags `embed:""`
	Bucket string  `arg:"" name:"bucket" help:"The bucket, as NAME or s3://NAME."`
}

func (a *bucketArg) name() string { return trimBucketURL(a.Bucket) }

// trimBucketURL returns NAME for s3://NAME/.
func trimBucketURL(text string) string {
	return strings.TrimSuffix(strings.TrimPrefix(text, "s3://"), "/")
}

func (a *bucketArg) open(ctx context.Context, d Deps) (*s3Bucket, error) {
	if strings.Trim(a.name(), ".") == "" || strings.Contains(a.name(), "/") { // the requests would reach an object
		return nil, usage(fmt.Errorf("%q is not the name of a bucket: specify it without a path", a.Bucket))
	}
	s3, err := a.Flags.s3(ctx, d)
	return &s3Bucket{s3, a.name()}, err
}

// s3Bucket sends the requests for a bucket or, without a name, for the list of buckets.
type s3Bucket struct {
	s3   *client.Client
	name string
}

func (b *s3Bucket) do(ctx context.Context, r client.Request) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	r.Bucket = b.name
	body, err := callS3(ctx, b.s3, &r)
	if client.HasCode(err, "NoSuchBucket") {
		return nil, fmt.Errorf("bucket %s does not exist: 'cairn bucket list' shows the buckets", b.name)
	}
	return body, err
}

// get decodes a setting. It leaves out unchanged if the error code is one of absent.
func (b *s3Bucket) get(ctx context.Context, query string, out any, absent ...string) error {
	body, err := b.do(ctx, client.Request{Method: http.MethodGet, Query: query})
	switch {
	case client.HasCode(err, absent...):
		return nil
	case err != nil:
		return err
	}
	return xml.Unmarshal(body, out)
}

func (b *s3Bucket) put(ctx context.Context, setting string, body []byte) error {
	_, err := b.do(ctx, client.Request{Method: http.MethodPut, Query: setting, Body: body})
	return err
}

type bucketCreateCmd struct {
	bucketArg   `embed:""`
	Versioning  bool `name:"versioning" help:"Keep all versions of each object."`
	ObjectLock  bool `name:"object-lock" help:"Allow retention periods and legal holds. This enables versioning permanently."`
	messageFlag `embed:""`
}

// Run is called by kong.
func (c *bucketCreateCmd) Run(ctx context.Context, d Deps) error {
	b, err := c.open(ctx, d)
	if err != nil {
		return err
	}
	// In us-east-1, creating one's own bucket again succeeds. That bucket may be public, or lack object lock.
	if _, err := b.do(ctx, client.Request{Method: http.MethodHead}); err == nil {
		return fmt.Errorf("bucket %s already exists, so nothing was changed", b.name)
	} else if !client.HasStatus(err, http.StatusNotFound, http.StatusForbidden, http.StatusBadRequest) {
		return err
	}
	r := client.Request{Method: http.MethodPut}
	if c.ObjectLock {
		r.Header = http.Header{"X-Amz-Bucket-Object-Lock-Enabled": {"true"}}
	}
	if _, err := b.do(ctx, r); client.HasCode(err, "InvalidBucketName") {
		return usage(fmt.Errorf("the bucket name %q is invalid or reserved: use 3 to 63 lower-case letters, digits, dots and dashes", b.name))
	} else if err != nil {
		return err
	}
	if c.Versioning && !c.ObjectLock {
		if err := b.put(ctx, "versioning", []byte("<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")); err != nil {
			return fmt.Errorf("created bucket %s, but cannot enable its versioning: %w", b.name, err)
		}
	}
	_, err = terminal.Fprintf(d.Stdout, "created bucket %s\n", b.name)
	return err
}

type bucketListCmd struct {
	Flags s3Flags `embed:""`
	JSON  bool    `name:"json" help:"Print JSON, for programs."`
}

type listedBucket struct {
	Name    string    `json:"name"`
	Created time.Time `json:"created" xml:"CreationDate"`
}

// Run is called by kong.
func (l *bucketListCmd) Run(ctx context.Context, d Deps) error {
	s3, err := l.Flags.s3(ctx, d)
	if err != nil {
		return err
	}
	all, query := []listedBucket{}, url.Values{"max-buckets": {"1000"}}
	for {
		var page struct {
			XMLName           xml.Name       `xml:"ListAllMyBucketsResult"`
			Buckets           []listedBucket `xml:"Buckets>Bucket"`
			ContinuationToken string
		}
		if err := (&s3Bucket{s3: s3}).get(ctx, query.Encode(), &page); err != nil {
			return err
		}
		if all = append(all, page.Buckets...); page.ContinuationToken == "" {
			break
		}
		if page.ContinuationToken == query.Get("continuation-token") {
			return errors.New("the server sent the same page of buckets twice: check that no proxy caches its responses")
		}
		query.Set("continuation-token", page.ContinuationToken)
	}
	if l.JSON {
		return printJSON(d.Stdout, all)
	}
	if len(all) == 0 {
		_, err := fmt.Fprintln(d.Stdout, "no buckets: to create one, run 'cairn bucket create NAME'")
		return err
	}
	table := tabwriter.NewWriter(d.Stdout, 0, 0, 2, ' ', 0)
	terminal.Fprintf(table, "BUCKET\tCREATED\n")
	for _, b := range all {
		terminal.Fprintf(table, "%s\t%s\n", b.Name, b.Created.UTC().Format(time.RFC3339))
	}
	return table.Flush()
}

type bucketShowCmd struct {
	bucketArg `embed:""`
	JSON      bool `name:"json" help:"Print JSON, for programs."`
}

// shownBucket is the output of 'cairn bucket show'. Each of the XML fields comes from the document of one setting.
type shownBucket struct {
	Name       string `json:"name" xml:"-"`
	URL        string `json:"url" xml:"-"`
	Access     string `json:"access" xml:"-"`
	Website    bool   `json:"website" xml:"-"`
	ShareLinks *int   `json:"share_links,omitempty" xml:"-"` // nil: unknown
	OtherSite  string `json:"other_site,omitempty" xml:"-"`  // has its own share links
	Versioning string `json:"versioning" xml:"Status"`
	ObjectLock string `json:"object_lock" xml:"ObjectLockEnabled"`
	Encryption string `json:"encryption" xml:"Rule>ApplyServerSideEncryptionByDefault>SSEAlgorithm"`
}

// Run is called by kong.
func (c *bucketShowCmd) Run(ctx context.Context, d Deps) error {
	b, err := c.open(ctx, d)
	if err != nil {
		return err
	}
	ways, err := c.ways(ctx, d, b)
	if err != nil {
		return err
	}
	accountBlock, _, err := b.accountBlock(ctx, d)
	if err != nil {
		return err
	}
	s := shownBucket{Name: b.name, URL: c.Flags.urlForOthers(ctx, d, b.s3) + client.Path(b.name, "")}
	for _, setting := range []string{"versioning", "object-lock", "encryption"} {
		if err := b.get(ctx, setting, &s, "ObjectLockConfigurationNotFoundError", "ServerSideEncryptionConfigurationNotFoundError"); err != nil {
			return err
		}
	}
	s.Versioning, s.ObjectLock = strings.ToLower(cmp.Or(s.Versioning, "disabled")), strings.ToLower(cmp.Or(s.ObjectLock, "disabled"))
	s.Encryption = cmp.Or(s.Encryption, "none")
	if s.Website = ways.website != ""; ways.uncounted == nil {
		s.ShareLinks, s.OtherSite = &ways.links.Links, ways.links.OtherSite
	}
	var meaning string
	if s.Access, meaning = ways.summary(accountBlock); c.JSON {
		return printJSON(d.Stdout, s)
	}
	table := tabwriter.NewWriter(d.Stdout, 0, 0, 2, ' ', 0)
	terminal.Fprintf(table, "URL\t%s\naccess\t%s: %s\nversioning\t%s\nobject lock\t%s\nencryption\t%s\n", s.URL, s.Access, meaning, s.Versioning, s.ObjectLock, s.Encryption)
	if note := ways.otherSiteNote(b.name); note != "" {
		terminal.Fprintf(table, "\n%s\n", note)
	}
	terminal.Fprintf(table, "\nFor its size, run 'cairn usage %s'. For its history, run 'cairn bucket history %s'.\n", b.name, b.name)
	return table.Flush()
}

type bucketDeleteCmd struct {
	bucketArg   `embed:""`
	yesFlag     `embed:""`
	messageFlag `embed:""`
}

func (c *bucketDeleteCmd) removal() string {
	return fmt.Sprintf("This permanently deletes bucket %s with its settings and unfinished uploads, if it is empty.", c.name())
}

// Run is called by kong.
func (c *bucketDeleteCmd) Run(ctx context.Context, d Deps) error {
	b, err := c.open(ctx, d)
	if err != nil {
		return err
	}
	_, err = b.do(ctx, client.Request{Method: http.MethodDelete})
	if client.HasCode(err, "BucketNotEmpty") && client.AsError(err).Cause == s3err.CauseHistory {
		return fmt.Errorf("%w\nFor a purge, see 'cairn bucket purge --help'", err)
	} else if client.HasCode(err, "BucketNotEmpty") {
		return fmt.Errorf("%w\nThis command deletes no objects: 'cairn usage %s' shows what is left, and aws-cli or rclone can delete it", err, b.name)
	} else if err != nil {
		return err
	}
	_, err = terminal.Fprintf(d.Stdout, "deleted bucket %s\n", b.name)
	return err
}
