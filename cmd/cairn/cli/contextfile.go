package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/storage/base/terminal"
	"cairn/storage/base/textfile"
	"cairn/storage/drive/vfsx"
)

// storeContext contains the addresses and credentials of a remote store. Each one has its own file, so that concurrent
// commands cannot lose each other's changes.
type storeContext struct {
	Name      string       `json:"name"`
	Admin     adminAddress `json:"admin,omitempty"`
	Endpoint  string       `json:"endpoint,omitempty"`
	AccessKey string       `json:"access_key"`
	SecretKey string       `json:"secret_key,omitempty"`
	CA        string       `json:"ca,omitempty"` // PEM
}

const contextSuffix = ".json"

func contextPath(d Deps, name string) (string, error) {
	if !regexp.MustCompile(`^[a-z0-9][a-z0-9._-]{0,62}$`).MatchString(name) {
		return "", usage(fmt.Errorf("%q is not a valid name for a context: use up to 63 lower-case letters, digits, dots, dashes and underscores", name))
	}
	if d.Contexts == "" {
		return "", errors.New("there is no directory for contexts: set HOME or XDG_CONFIG_HOME")
	}
	return filepath.Join(d.Contexts, name+contextSuffix), nil
}

func noSuchContext(d Deps, name string) error {
	return fmt.Errorf("context %s does not exist in %s: 'cairn context list' shows the contexts", name, d.Contexts)
}

func loadContext(d Deps, name string) (*storeContext, error) {
	path, err := contextPath(d, name)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil, noSuchContext(d, name)
	}
	if wasOpen, isOpen := config.MakePrivate(path); wasOpen && !isOpen { // otherwise, every command would warn in vain
		terminal.Fprintf(d.Stderr, "warning: %s contains a secret key, and was open to other users: changed its mode to 600\n", path)
	}
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	c := &storeContext{}
	if json.Unmarshal([]byte(text), c) != nil || c.AccessKey == "" || c.SecretKey == "" { // the error could quote the secret
		return nil, fmt.Errorf("%s is not a valid context: add the context again, with --replace", path)
	}
	c.Name = name
	return c, nil
}

func (c *storeContext) save(path string) error {
	data, err := json.MarshalIndent(c, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return fmt.Errorf("cannot create the directory for contexts: %w; set XDG_CONFIG_HOME to a writable directory", err)
	}
	return vfsx.ReplacePrivateFile(vfsx.OS(), path, append(data, '\n'))
}

func removeContext(d Deps, name string) error {
	path, err := contextPath(d, name)
	if err != nil {
		return err
	}
	if err = os.Remove(path); errors.Is(err, fs.ErrNotExist) {
		return noSuchContext(d, name)
	}
	return err
}

// contextSource begins the source of a context's credentials in messages.
const contextSource = "context "

func (c *storeContext) client(d Deps) (*admin.Client, error) {
	if c.Admin == "" {
		return nil, usage(fmt.Errorf("this command needs an admin address, and context %s has none: add the context again, with --admin and --replace", c.Name))
	}
	transport, err := trustingTransport(d, c.CA)
	if err != nil {
		return nil, err
	}
	// Go would repeat the credentials after a redirect to another port of the same host.
	direct := &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	return &admin.Client{
		Base: string(c.Admin), AccessKey: c.AccessKey, SecretKey: c.SecretKey, KeysFrom: contextSource + c.Name, HTTP: direct,
		Unsent: d.unsent,
	}, nil
}

func (c *storeContext) s3(ctx context.Context, d Deps) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if c.Endpoint != "" {
		s3, _, err := openS3(ctx, d, c.Endpoint, c.CA, sigv4.Keys{AccessKey: c.AccessKey, SecretKey: c.SecretKey})
		return s3, withAdvice(err, certificateAdvice(d, err))
	}
	server, err := c.client(d)
	if err != nil {
		return nil, err
	}
	return findS3(ctx, d, server, "", c.CA)
}
