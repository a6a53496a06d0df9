package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"time"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/storage/terminal"
)

type statusCmd struct {
	Flags adminFlags `embed:""`
	All   bool       `name:"all" short:"a" help:"Show every node, drive, storage class and metadata replica."`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (statusCmd) Help() string {
	return `Connects to the server's admin address with the root credentials. Lines with an exclamation mark come first: they need attention, and each one says what to do.`
}

const statusTimeout = 30 * time.Second

// Run is called by kong.
func (s *statusCmd) Run(ctx context.Context, d Deps) error {
	client, err := s.Flags.client(d)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	st, err := admin.GetStatus.Call(ctx, client, 0)
	if err != nil {
		return explain(client, err)
	}
	if s.JSON {
		enc := terminal.NewEncoder(d.Stdout)
		enc.SetIndent("", "  ")
		return enc.Encode(st)
	}
	if s.All {
		st.PrintAll(d.Stdout, d.Now())
	} else {
		st.Print(d.Stdout, d.Now())
	}
	return nil
}

// explain adds advice to the error of a server that did not respond or rejected a request.
func explain(c *admin.Client, err error) error {
	refused, isRefused := errors.AsType[*admin.RefusedError](err)
	if isRefused && refused.Status == http.StatusUnauthorized {
		return credentialsRejected(c.Base, c.KeysFrom)
	}
	_, inStream := errors.AsType[*admin.StreamError](err)
	_, inOutput := errors.AsType[*outputError](err)
	if _, wrongAddress := errors.AsType[*admin.AddressError](err); isRefused || wrongAddress || inStream || inOutput {
		return err
	}
	return fmt.Errorf("cannot reach the server at %s: %w; check that it is running, and that this is its --admin-listen", c.Base, err)
}

// credentialsRejected returns the error for root credentials that a server does not accept. from is their source, see
// config.Config.RootFrom.
func credentialsRejected(server, from string) error {
	if filepath.Base(from) == config.CredentialsFile {
		return fmt.Errorf("the server at %s rejected the root credentials in %s. They may belong to a different server: specify the right data directory with --data-dir", server, from)
	}
	return fmt.Errorf("the server at %s rejected the root credentials in %s. Correct them, or check that this is the right server", server, from)
}
