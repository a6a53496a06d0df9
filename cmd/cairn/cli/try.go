package cli

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"cairn/s3api/client"
	"cairn/s3api/sigv4"
	"cairn/server/config"
	"cairn/storage/terminal"
)

type tryCmd struct {
	File     config.FileFlag `name:"config" short:"c" env:"CAIRN_CONFIG" placeholder:"FILE" help:"The server's configuration file."`
	DataDir  string          `name:"data-dir" short:"d" env:"CAIRN_DATA_DIR" default:"${data_dir}" placeholder:"DIR" help:"The server's data directory, which contains credentials.json (default ${data_dir})."`
	Listen   string          `name:"listen" short:"l" env:"CAIRN_LISTEN" default:"${listen}" placeholder:"HOST:PORT" help:"The server's S3 address (default ${listen})."`
	TLSCert  string          `name:"tls-cert" env:"CAIRN_TLS_CERT" placeholder:"FILE" help:"The server's certificate, if it has one. The command then uses HTTPS."`
	Region   string          `name:"region" env:"CAIRN_REGION" default:"${region}" placeholder:"NAME" help:"The server's region (default ${region})."`
	Endpoint string          `name:"endpoint" allowempty:"" placeholder:"URL" help:"The URL that clients use, such as that of a proxy or load balancer, instead of the server's own address."`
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
	target, err := url.Parse(base)
	if err != nil {
		return err
	}
	keys := sigv4.Keys{AccessKey: cfg.RootAccessKey, SecretKey: cfg.RootSecretKey}
	s3 := client.New(target, cfg.Region, keys, cmp.Or(asking.Transport, http.DefaultTransport).RoundTrip, d.Now)
	var took time.Duration
	err = retryFor(ctx, d.Now, t.Wait, tryTimeout, func(ctx context.Context) error {
		if s3.Keys.AccessKey == "" { // a server that starts for the first time has yet to generate them
			keys, err := config.ReadCredentials(cfg.DataDir)
			if err != nil {
				return fmt.Errorf("cannot read the root credentials: %w; specify the server's data directory with --data-dir, or set CAIRN_ROOT_ACCESS_KEY and CAIRN_ROOT_SECRET_KEY", err)
			}
			s3.Keys = sigv4.Keys{AccessKey: keys.AccessKey, SecretKey: keys.SecretKey}
		}
		begin := d.Now()
		if err := tryRoundTrip(ctx, s3); err != nil {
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
	if refused := client.AsError(err); refused != nil {
		switch refused.Code {
		case "InvalidAccessKeyId":
			return credentialsRejected(server, from)
		case "SignatureDoesNotMatch":
			return fmt.Errorf("the server at %s rejected the signature (403 SignatureDoesNotMatch). Either the secret key in %s is wrong, or a proxy changes the Host header or the path", server, from)
		}
	}
	return fmt.Errorf("%s: %w", server, err)
}

// tryRoundTrip removes everything it creates, unless the server fails in between.
func tryRoundTrip(ctx context.Context, s3 *client.Client) (err error) {
	bucket := "cairn-try-" + strings.ToLower(rand.Text())[:16]
	do := func(ctx context.Context, method, key string, body []byte) ([]byte, error) {
		return callS3(ctx, s3, &client.Request{Method: method, Bucket: bucket, Key: key, Body: body})
	}
	if _, err := do(ctx, http.MethodPut, "", nil); err != nil {
		return err
	}
	remove := func(key string) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), tryTimeout)
		defer cancel()
		_, failed := do(ctx, http.MethodDelete, key, nil)
		err = errors.Join(err, failed)
	}
	defer remove("")
	for name, size := range map[string]int{"small": 100, "large": 1 << 20} { // in the metadata, and on the drives
		body := make([]byte, size)
		if _, err := rand.Read(body); err != nil {
			return err
		}
		if _, err := do(ctx, http.MethodPut, name, body); err != nil {
			return err
		}
		defer remove(name)
		got, err := do(ctx, http.MethodGet, name, nil)
		if err != nil {
			return err
		}
		if !bytes.Equal(got, body) {
			return fmt.Errorf("/%s/%s does not contain the data that was written", bucket, name)
		}
	}
	return nil
}

// callS3 returns the body of a successful response of up to 4 MiB, which is enough for the largest listing.
func callS3(ctx context.Context, s3 *client.Client, r *client.Request) ([]byte, error) {
	_, body, err := s3.Do(ctx, r, 4<<20)
	if err != nil {
		return nil, s3RequestError(r, err)
	}
	return body, nil
}

// s3RequestError names the request that has failed. It quotes a response that does not come from S3.
func s3RequestError(r *client.Request, err error) error {
	if e := client.AsError(err); e != nil && e.Code != "" {
		e.Text = fmt.Sprintf("%d %s: %s", e.Status, e.Code, e.Message)
	} else if e != nil {
		e.Text = fmt.Sprintf("%d %s: %s", e.Status, http.StatusText(e.Status), bytes.TrimSpace(e.Body[:min(len(e.Body), 1000)]))
	}
	return fmt.Errorf("%s %s: %w", r.Method, client.Path(r.Bucket, r.Key), err)
}
