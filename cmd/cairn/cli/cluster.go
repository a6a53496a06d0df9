package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"cairn/server/admin"
	"cairn/server/config"
	"cairn/storage/base/retry"
	"cairn/storage/base/terminal"
	"cairn/storage/drive/vfsx"
)

type clusterCmd struct {
	Init clusterInitCmd `cmd:"" effect:"changes" help:"Let the next start of this node create a cluster."`

	Token tokenCmd `cmd:"" effect:"changes" help:"Create join tokens for new nodes."`
	Split splitCmd `cmd:"" effect:"changes" help:"Split a metadata range now."`
	Leave leaveCmd `cmd:"" effect:"removes" help:"Remove a node from the cluster after moving its data to other nodes."`

	SetZone nodeZoneCmd `cmd:"" effect:"removes" name:"set-zone" help:"Change the zone of a node and its drives."`

	CheckScale checkScaleCmd `cmd:"" effect:"reads" name:"check-scale" help:"Check that all nodes are up and keep their pods."`

	Pause  pauseCmd  `cmd:"" effect:"changes" help:"Pause data movement, but not repairs."`
	Resume resumeCmd `cmd:"" effect:"changes" help:"Resume data movement."`

	RotateCA rotateCACmd `cmd:"" effect:"changes" name:"rotate-ca" help:"Replace the cluster's certificate authority."`
	Finalize finalizeCmd `cmd:"" effect:"removes" help:"Finalize an upgrade; afterwards, the previous version can no longer be started."`
}

// Help is shown under the usage line.
func (clusterCmd) Help() string {
	return "To add a node, see 'cairn cluster token --help'. To list the nodes, run 'cairn status --all'."
}

type tokenCmd struct {
	Flags adminFlags    `embed:""`
	Valid time.Duration `name:"valid" default:"1h" placeholder:"DURATION" help:"How long a token is valid (1h)."`
	Count *int          `name:"count" placeholder:"N" help:"Number of tokens to create (1)."`
	Wait  time.Duration `name:"timeout" placeholder:"DURATION" help:"How long to retry until the server responds."`
	Out   []string      `name:"output" short:"o" placeholder:"FILE" help:"Write a token to this file, readable only by you, instead of printing it. A file that contains a token is not changed. Repeat it for more tokens."` //nolint:lll // a tag cannot be wrapped

	messageFlag `embed:""`
}

// tokensMax bounds how many tokens one call makes.
const tokensMax = 100

// Help is shown under the usage line.
func (tokenCmd) Help() string {
	return `Asks a node of the cluster, with the root credentials. Each token allows one node to join, once. It contains the cluster's addresses and certificate authority, so the new node needs nothing else:

  cairn cluster token > n2.token          on an existing node; copy the file to the new node
  cairn server --node n2 --zone b --join-token @n2.token --drive path=/mnt/disk1`
}

// Run is called by kong.
func (t *tokenCmd) Run(ctx context.Context, d Deps) error {
	count := 1
	if t.Count != nil {
		if len(t.Out) > 0 {
			return usage(errors.New("--count is for tokens that are printed; each --output names the file of one token, so repeat --output instead"))
		}
		count = *t.Count
	}
	if count < 1 || count > tokensMax || len(t.Out) > tokensMax {
		return usage(fmt.Errorf("--count is %d and --output is given %d times: 1 to %d tokens at a time", count, len(t.Out), tokensMax))
	}
	client, err := t.Flags.client(d)
	if err != nil {
		return err
	}
	ask := func() (token string, err error) {
		err = retryFor(ctx, d.Now, t.Wait, statusTimeout, func(ctx context.Context) error {
			out, err := admin.CreateJoinToken.Call(ctx, client, t.Valid)
			token = out.Token
			return err
		})
		if err != nil {
			return "", explain(client, err)
		}
		return token, nil
	}
	if len(t.Out) > 0 {
		for _, path := range t.Out {
			if err := tokenFile(path, ask); err != nil {
				return err
			}
		}
		return nil
	}
	var tokens []string
	for range count {
		token, err := ask()
		if err != nil {
			return err
		}
		tokens = append(tokens, token)
		d.setResult(map[string]any{"tokens": tokens})
		if _, err := terminal.Fprintln(d.Stdout, token); err != nil {
			return err
		}
	}
	return nil
}

// tokenFile writes a token to a file that has none yet. The file appears only with the whole token.
func tokenFile(path string, ask func() (string, error)) error {
	if info, err := os.Stat(path); err == nil && info.Size() > 0 {
		return nil
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	token, err := ask()
	if err != nil {
		return err
	}
	return vfsx.ReplacePrivateFile(vfsx.OS(), path, []byte(token+"\n"))
}

type healthCmd struct {
	Flags adminFlags `embed:""`

	Wait time.Duration `name:"timeout" placeholder:"DURATION" help:"How long to retry until the server is ready."`
	PID  int           `name:"pid" placeholder:"PID" help:"ID of the server's process: stop waiting when it ends."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (healthCmd) Help() string {
	return `For health checks of containers. The exit code is 0 if the server serves reads and writes. Otherwise it is 1, and the command prints the reason. It needs no credentials.`
}

// healthTimeout is how long one question may take.
const healthTimeout = 5 * time.Second

// Run is called by kong.
func (h *healthCmd) Run(ctx context.Context, d Deps) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	return retryFor(ctx, d.Now, h.Wait, healthTimeout, func(ctx context.Context) error {
		err := h.ready(ctx, d)
		if err != nil && h.PID > 0 && ended(h.PID) {
			stop()
			return fmt.Errorf("the server has ended: %w", err)
		}
		return err
	})
}

// ready finds the server again for each attempt, because one that is starting has yet to save its addresses.
func (h *healthCmd) ready(ctx context.Context, d Deps) error {
	dir := h.Flags.DataDir
	switch {
	case d.remote():
		client, err := h.Flags.client(d)
		if err != nil {
			return err
		}
		return client.Ready(ctx)
	case d.selected.defaulted["data-dir"]: // a health check must not depend on the working directory
		return h.Flags.AdminListen.client(d).Ready(ctx)
	case d.selected.adminDefaulted() && h.Flags.File.Path() == "" && dir != os.Getenv("CAIRN_DATA_DIR") && config.ReadAddresses(dir) == nil:
		return fmt.Errorf("cannot read the address of a server in %s: start the server, or specify its address with --admin", dir)
	}
	return localClient(d, &config.Config{DataDir: dir}, h.Flags.AdminListen).Ready(ctx)
}

// ended reports whether there is no process with this ID.
func ended(pid int) bool {
	p, err := os.FindProcess(pid)
	return err != nil || errors.Is(p.Signal(syscall.Signal(0)), os.ErrProcessDone)
}

// retryFor calls fn, each time for at most timeout, until it succeeds, wait has passed or ctx ends.
func retryFor(ctx context.Context, now func() time.Time, wait, timeout time.Duration, fn func(context.Context) error) error {
	for end := now().Add(wait); ; {
		try, cancel := context.WithTimeout(ctx, timeout)
		err := fn(try)
		cancel()
		if err == nil || ctx.Err() != nil || !now().Before(end) {
			return err
		}
		retry.Sleep(ctx, 100*time.Millisecond)
	}
}
