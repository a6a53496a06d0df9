package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/config"
	"cairn/server/status"
)

type statusCmd struct {
	Flags adminFlags `embed:""`
	All   bool       `name:"all" short:"a" help:"Show every node, drive, storage class and metadata replica."`
	Check bool       `name:"check" help:"For monitoring: exit with 3 after warnings, and with 4 after critical problems or if the node is not ready."`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (statusCmd) Help() string {
	return `Connects to the server's admin address with the root credentials. Lines with an exclamation mark come first: ` +
		`they need attention, and each one says what to do.

Other commands check more:

    cairn health    whether one server is ready, for scripts and probes
    cairn try       whether clients can write, read and delete objects
    cairn verify    whether every object has all of its shards
    cairn doctor    whether drives, network and clocks work well`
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
	switch {
	case s.JSON:
		err = printJSON(d.Stdout, st)
	case s.All:
		show.StatusAll(d.Stdout, &st, d.Now())
	default:
		show.Status(d.Stdout, &st, d.Now())
	}
	if code := statusCode(&st); s.Check && code != ExitOK && err == nil {
		return &codedError{code: code}
	}
	return err
}

// statusCode returns the exit code of --check. Unlike alarms, it has no delay, and cannot be silenced.
func statusCode(st *status.Status) int {
	has := func(severity string) bool {
		return slices.ContainsFunc(st.Conditions, func(c status.Condition) bool { return c.Severity == severity })
	}
	switch {
	case !st.Ready, has(status.Critical), st.Redundancy.LostObjects > 0, st.Redundancy.Unreadable > 0:
		return ExitCritical
	case has(status.Warning), st.Unsure != "", slices.ContainsFunc(st.Nodes, func(n status.Node) bool { return n.Silent }),
		len(st.Warnings) > len(st.Conditions): // only notices are left, and not every warning is a condition
		return ExitProblems
	}
	return ExitOK
}

// explain adds advice to the error of a server that did not respond or rejected a request.
func explain(c *admin.Client, err error) error {
	refused, isRefused := errors.AsType[*admin.RefusedError](err)
	if isRefused && refused.Status == http.StatusUnauthorized {
		return credentialsRejected(c.Base, c.KeysFrom)
	}
	if replaced, ok := errors.AsType[*replacedError](err); ok {
		return replaced
	}
	if _, cut := errors.AsType[*admin.StreamCutError](err); cut {
		return fmt.Errorf("the response of the server at %s is incomplete (%w). If the command makes a change, that may be partly or completely done. Run 'cairn status' to check the server", c.Base, err)
	}
	_, inStream := errors.AsType[*admin.StreamError](err)
	_, inOutput := errors.AsType[*outputError](err)
	_, noResponse := errors.AsType[*admin.NoResponseError](err)
	if _, wrongAddress := errors.AsType[*admin.AddressError](err); isRefused || wrongAddress || inStream || inOutput || noResponse {
		return err
	}
	return fmt.Errorf("cannot reach the server at %s: %w; check that it is running, and that this is its --admin-listen", c.Base, err)
}

// credentialsRejected returns the error for root credentials that a server does not accept. from is their source, see
// config.Config.RootFrom.
func credentialsRejected(server, from string) error {
	if strings.HasPrefix(from, contextSource) {
		return fmt.Errorf("the server at %s rejected the credentials of %s. Check the keys, and that this is the right server", server, from)
	}
	if filepath.Base(from) == config.CredentialsFile {
		return fmt.Errorf("the server at %s rejected the root credentials in %s. They may belong to a different server: specify the right data directory with --data-dir", server, from)
	}
	return fmt.Errorf("the server at %s rejected the root credentials in %s. Correct them, or check that this is the right server", server, from)
}
