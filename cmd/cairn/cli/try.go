package cli

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/server/config"
	"cairn/storage/base/terminal"
)

type tryCmd struct {
	File        config.FileFlag `name:"config" short:"c" env:"CAIRN_CONFIG" placeholder:"FILE" help:"The server's configuration file."`
	DataDir     string          `name:"data-dir" short:"d" env:"CAIRN_DATA_DIR" default:"${data_dir}" placeholder:"DIR" help:"The server's data directory, which contains credentials.json (default ${data_dir})."`
	contextFlag `embed:""`
	Admin       adminAddress  `name:"admin" aliases:"admin-listen" placeholder:"HOST:PORT|URL" help:"Ask the server at this admin address for its S3 address."`
	Listen      string        `name:"listen" short:"l" env:"CAIRN_LISTEN" default:"${listen}" placeholder:"HOST:PORT" help:"The server's S3 address (default ${listen})."`
	TLSCert     string        `name:"tls-cert" env:"CAIRN_TLS_CERT" placeholder:"FILE" help:"The server's certificate, if it has one. The command then uses HTTPS."`
	Region      string        `name:"region" env:"CAIRN_REGION" default:"${region}" placeholder:"NAME" help:"The server's region (default ${region})."`
	Endpoint    string        `name:"endpoint" locates:"" placeholder:"URL" help:"The URL that clients use, such as that of a proxy or load balancer, instead of the public URL or the server's own address."` //nolint:lll // a tag cannot be wrapped
	CA          string        `name:"ca" placeholder:"FILE" help:"The authority (PEM) that signed the certificate of that URL."`
	Wait        time.Duration `name:"timeout" placeholder:"DURATION" help:"How long to retry until the test succeeds."`

	connectionFlags `embed:""`
	messageFlag     `embed:""`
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
	if t.Endpoint != "" {
		if _, err := parseEndpoint(t.Endpoint); err != nil {
			return err
		}
	}
	from := cfg.RootFrom()
	if d.remote() {
		from = contextSource + d.selected.context.Name
	}
	var base string
	var took time.Duration
	err := retryFor(ctx, d.Now, t.Wait, tryTimeout, func(ctx context.Context) error {
		s3, err := t.connect(ctx, d, cfg) // a server that is starting has yet to save its credentials and addresses
		if err != nil {
			return err
		}
		base = s3.Endpoint.String()
		begin := d.Now()
		if err := tryRoundTrip(ctx, s3); err != nil {
			return withAdvice(explainTry(base, from, err), certificateAdvice(d, err))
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

func (t *tryCmd) connect(ctx context.Context, d Deps, cfg config.Config) (*client.Client, error) {
	if d.remote() || t.Admin != "" {
		flags := s3Flags{Endpoint: t.Endpoint, CA: t.CA}
		flags.adminFlags = adminFlags{File: t.File, DataDir: t.DataDir, AdminListen: t.Admin}
		return flags.s3(ctx, d)
	}
	root, err := rootCredentials(&cfg)
	if err != nil {
		return nil, err
	}
	keys := sigv4.Keys{AccessKey: root.AccessKey, SecretKey: root.SecretKey}
	ca, err := readCA(t.CA)
	if err != nil {
		return nil, usage(err)
	}
	if t.Endpoint != "" {
		transport, err := trustingTransport(d, ca)
		if err != nil {
			return nil, err
		}
		if d.Dial == nil {
			transport.Proxy, transport.ForceAttemptHTTP2 = http.ProxyFromEnvironment, true // like other clients
		}
		target, err := parseEndpoint(t.Endpoint)
		return client.New(target, cfg.Region, keys, transport.RoundTrip, d.Now), err
	}
	if local := useLocalS3(d, &cfg); local != nil {
		if err := checkLocal(ctx, d, local); err != nil {
			return nil, fmt.Errorf("%s: %w", endpoint(&cfg), err)
		}
	}
	if server := localAdmin(d, &cfg, root); server != nil && !d.selected.typed["listen"] {
		if s3 := publicS3(ctx, d, server, ca); s3 != nil {
			return s3, nil
		}
	}
	return localS3(d, &cfg, keys)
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
	if e := client.AsError(err); e != nil && e.OtherRegion() != "" {
		e.Text = fmt.Sprintf("the bucket is in region %s: specify the endpoint of that region with --endpoint", e.OtherRegion())
	} else if e != nil && e.Code != "" {
		e.Text = fmt.Sprintf("%d %s: %s", e.Status, e.Code, e.Message)
	} else if e != nil {
		e.Text = fmt.Sprintf("%d %s: %s", e.Status, http.StatusText(e.Status), bytes.TrimSpace(e.Body[:min(len(e.Body), 1000)]))
	}
	return fmt.Errorf("%s %s: %w", r.Method, client.Path(r.Bucket, r.Key), err)
}
