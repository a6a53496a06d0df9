package cli

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"cairn/server/config"
	"cairn/storage/terminal"
)

type tryCmd struct {
	File     config.FileFlag `name:"config" short:"c" env:"CAIRN_CONFIG" placeholder:"FILE" help:"The server's configuration file."`
	DataDir  string          `name:"data-dir" short:"d" env:"CAIRN_DATA_DIR" default:"${data_dir}" placeholder:"DIR" help:"The server's data directory, which contains credentials.json (default ${data_dir})."`
	Listen   string          `name:"listen" short:"l" env:"CAIRN_LISTEN" default:"${listen}" placeholder:"HOST:PORT" help:"The server's S3 address (default ${listen})."`
	TLSCert  string          `name:"tls-cert" env:"CAIRN_TLS_CERT" placeholder:"FILE" help:"The server's certificate, if it has one. The command then uses HTTPS."`
	Region   string          `name:"region" env:"CAIRN_REGION" default:"${region}" placeholder:"NAME" help:"The server's region (default ${region})."`
	Endpoint string          `name:"endpoint" placeholder:"URL" help:"The URL that clients use, such as that of a proxy or load balancer, instead of the server's own address."`
	Wait     time.Duration   `name:"wait" placeholder:"DURATION" help:"How long to retry until the test succeeds."`
}

// tryTimeout is how long one round may take.
const tryTimeout = 30 * time.Second

// Help is shown under the usage line.
func (tryCmd) Help() string {
	return `Creates a bucket, writes two objects, reads and compares them, and deletes everything. It uses S3 like any other client, with the root credentials. So it also shows whether a proxy or load balancer forwards signed requests unchanged:

  cairn try
  cairn try --endpoint https://s3.example.com`
}

// Run is called by kong.
func (t *tryCmd) Run(ctx context.Context, d Deps) error {
	cfg := config.Default()
	cfg.File, cfg.DataDir, cfg.Listen, cfg.Region = t.File, t.DataDir, t.Listen, t.Region
	if err := cfg.Complete(); err != nil {
		return usage(err)
	}
	cfg.TLSCert = t.TLSCert
	base := endpoint(&cfg)
	if t.Endpoint != "" {
		u, err := url.Parse(strings.TrimRight(t.Endpoint, "/"))
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.Path != "" || u.RawQuery != "" {
			return usage(fmt.Errorf("--endpoint is %q: want a URL without a path, as in https://s3.example.com", t.Endpoint))
		}
		base = u.String()
	}
	asking := http.DefaultClient
	if d.Dial != nil {
		asking = &http.Client{Transport: &http.Transport{DialContext: d.Dial}}
	}
	if leaf := leafOf(cfg.TLSCert); leaf != nil && t.Endpoint == "" {
		asking = directClient(here(cfg.Listen), leaf)
	}
	client := s3Client{http: asking, base: base, region: cfg.Region, keys: config.Credentials{AccessKey: cfg.RootAccessKey, SecretKey: cfg.RootSecretKey}, now: d.Now}
	var took time.Duration
	err := retryFor(ctx, d.Now, t.Wait, tryTimeout, func(ctx context.Context) error {
		if client.keys.AccessKey == "" { // a server that starts for the first time has yet to generate them
			keys, err := config.ReadCredentials(cfg.DataDir)
			if err != nil {
				return fmt.Errorf("cannot read the root credentials: %w; specify the server's data directory with --data-dir, or set CAIRN_ROOT_ACCESS_KEY and CAIRN_ROOT_SECRET_KEY", err)
			}
			client.keys = keys
		}
		begin := d.Now()
		if err := client.roundTrip(ctx); err != nil {
			return explainTry(base, cfg.RootFrom(), err)
		}
		took = d.Now().Sub(begin)
		return nil
	})
	if err != nil {
		return err
	}
	_, err = terminal.Fprintf(d.Stdout, "%s works: created a bucket, wrote, read and compared two objects, and deleted everything, in %s\n", base, took.Round(time.Millisecond))
	return err
}

// explainTry adds advice to the error of a round trip with the credentials from a source.
func explainTry(server, from string, err error) error {
	if refused, ok := errors.AsType[*s3Error](err); ok {
		switch refused.Code {
		case "InvalidAccessKeyId":
			return credentialsRejected(server, from)
		case "SignatureDoesNotMatch":
			return fmt.Errorf("the server at %s rejected the signature (403 SignatureDoesNotMatch). Either the secret key in %s is wrong, or a proxy changes the Host header or the path", server, from)
		}
	}
	return fmt.Errorf("%s: %w", server, err)
}

// s3Error is the body of an error response of S3.
type s3Error struct{ Code, Message string }

func (e *s3Error) Error() string { return e.Code + ": " + e.Message }

// s3Client is as much of a client of S3 as a trial needs.
type s3Client struct {
	http         *http.Client // nil is the usual one
	base, region string
	keys         config.Credentials
	now          func() time.Time
}

// roundTrip removes everything it creates, unless the server fails in between.
func (c *s3Client) roundTrip(ctx context.Context) (err error) {
	bucket := "/cairn-try-" + strings.ToLower(rand.Text())[:16]
	if _, err := c.do(ctx, http.MethodPut, bucket, nil); err != nil {
		return err
	}
	remove := func(path string) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), tryTimeout)
		defer cancel()
		_, failed := c.do(ctx, http.MethodDelete, path, nil)
		err = errors.Join(err, failed)
	}
	defer remove(bucket)
	for name, size := range map[string]int{"/small": 100, "/large": 1 << 20} { // in the metadata, and on the drives
		body := make([]byte, size)
		if _, err := rand.Read(body); err != nil {
			return err
		}
		if _, err := c.do(ctx, http.MethodPut, bucket+name, body); err != nil {
			return err
		}
		defer remove(bucket + name)
		got, err := c.do(ctx, http.MethodGet, bucket+name, nil)
		if err != nil {
			return err
		}
		if !bytes.Equal(got, body) {
			return fmt.Errorf("%s%s does not contain the data that was written", bucket, name)
		}
	}
	return nil
}

// do returns the body of a 2xx response, or otherwise the server's error.
func (c *s3Client) do(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	signed, err := c.presign(method, path)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, method, signed, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := cmp.Or(c.http, http.DefaultClient).Do(req)
	if err != nil {
		var of *url.Error
		if errors.As(err, &of) {
			err = of.Err // without the URL, which is as good as a key for a minute
		}
		return nil, fmt.Errorf("%s %s: %w", method, path, err)
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(io.LimitReader(resp.Body, 2<<20))
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", method, path, err)
	}
	if resp.StatusCode/100 != 2 {
		if refused := new(s3Error); xml.Unmarshal(got, refused) == nil && refused.Code != "" {
			return nil, fmt.Errorf("%s %s: %d %w", method, path, resp.StatusCode, refused)
		}
		return nil, fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, strings.TrimSpace(string(got[:min(len(got), 1000)])))
	}
	return got, nil
}

// presign signs a request whose path needs no escapes and may have a query, good for a minute (Signature Version 4, in
// the query).
func (c *s3Client) presign(method, path string) (string, error) {
	path, more, _ := strings.Cut(path, "?")
	u, err := url.Parse(c.base + path)
	if err != nil {
		return "", err
	}
	at := c.now().UTC().Format("20060102T150405Z")
	scope := at[:8] + "/" + c.region + "/s3/aws4_request"
	values, err := url.ParseQuery(more)
	if err != nil {
		return "", err
	}
	maps.Copy(values, url.Values{
		"X-Amz-Algorithm": {"AWS4-HMAC-SHA256"}, "X-Amz-Credential": {c.keys.AccessKey + "/" + scope},
		"X-Amz-Date": {at}, "X-Amz-Expires": {"60"}, "X-Amz-SignedHeaders": {"host"},
	})
	query := strings.ReplaceAll(values.Encode(), "+", "%20") // as the signature wants spaces
	canonical := strings.Join([]string{method, path, query, "host:" + u.Host + "\n", "host", "UNSIGNED-PAYLOAD"}, "\n")
	sum := sha256.Sum256([]byte(canonical))
	key := []byte("AWS4" + c.keys.SecretKey)
	for _, text := range []string{at[:8], c.region, "s3", "aws4_request", strings.Join([]string{"AWS4-HMAC-SHA256", at, scope, hex.EncodeToString(sum[:])}, "\n")} {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(text))
		key = mac.Sum(nil)
	}
	return u.String() + "?" + query + "&X-Amz-Signature=" + hex.EncodeToString(key), nil
}
