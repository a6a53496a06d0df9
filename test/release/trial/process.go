package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"cairn/s3api/auth/sigv4"
	"cairn/s3api/client"
	"cairn/storage/base/retry"
)

const bodyBytesMax = 32 << 20

// process is the scratch store or the drill.
type process struct {
	trial  *trial
	dir    string
	server *exec.Cmd
	ended  chan struct{}
	client *client.Client
}

// start runs a command that serves S3 on the loopback address, and waits until it does.
func (t *trial) start(ctx context.Context, name string, args ...string) (*process, error) {
	const pause = 200 * time.Millisecond
	p := &process{trial: t, dir: filepath.Join(t.dir, name), ended: make(chan struct{})}
	args = append(args, "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--console-listen", "off")
	var log bytes.Buffer
	p.server = p.command(context.WithoutCancel(ctx), args...)
	p.server.Stdout, p.server.Stderr = &log, &log
	if err := p.server.Start(); err != nil {
		return nil, err
	}
	go func() {
		_ = p.server.Wait() // its output has the reason
		close(p.ended)
	}()
	for retry.Sleep(ctx, pause) {
		select {
		case <-p.ended:
			return nil, fmt.Errorf("the %s has ended:\n%s", name, &log)
		default:
		}
		if p.connect(ctx) == nil {
			return p, nil
		}
	}
	p.stop()
	return nil, fmt.Errorf("the %s is not ready: %w\n%s", name, context.Cause(ctx), &log)
}

// command ignores cairn's variables, which could lead to a real store.
func (p *process) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, p.trial.cairn, append(args, "--data-dir", p.dir)...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool { return strings.HasPrefix(variable, "CAIRN_") })
	cmd.Env = append(cmd.Env, "PASSPHRASE="+p.trial.passphrase)
	return cmd
}

// connect fails until the process serves S3.
func (p *process) connect(ctx context.Context) error {
	if _, err := os.Stat(filepath.Join(p.dir, "addresses.json")); err != nil { // until then, commands assume the default addresses
		return err
	}
	out, err := p.command(ctx, "credentials", "--json").Output()
	if err != nil {
		return err
	}
	var root struct {
		AccessKey string `json:"access_key"`
		SecretKey string `json:"secret_key"`
		Endpoint  string `json:"endpoint"`
		Region    string `json:"region"`
	}
	if err := json.Unmarshal(out, &root); err != nil {
		return err
	}
	endpoint, err := url.Parse(root.Endpoint)
	if err != nil {
		return err
	}
	keys := sigv4.Keys{AccessKey: root.AccessKey, SecretKey: root.SecretKey}
	p.client = client.New(endpoint, root.Region, keys, (&http.Transport{}).RoundTrip, time.Now)
	_, _, err = p.client.Do(ctx, &client.Request{Method: http.MethodGet}, bodyBytesMax)
	return err
}

// stop kills the process, whose data is worthless. p may be nil.
func (p *process) stop() {
	if p != nil {
		_ = p.server.Process.Kill() // it may have ended
		<-p.ended
	}
}

// show runs an admin command, and prints its output.
func (p *process) show(ctx context.Context, args ...string) error {
	cmd := p.command(ctx, args...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stdout
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("cairn %s: %w", strings.Join(args[:2], " "), err)
	}
	return nil
}

func (p *process) send(ctx context.Context, method, key string, body []byte) ([]byte, error) {
	_, got, err := p.client.Do(ctx, &client.Request{Method: method, Bucket: localBucket, Key: key, Body: body, Idempotent: true}, bodyBytesMax)
	return got, err
}
