package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strconv"
	"strings"

	"cairn/server/admin"
	"cairn/server/status"
	"cairn/storage/base/terminal"
)

type checkScaleCmd struct {
	messageFlag `embed:""`
	Flags       adminFlags `embed:""`
	Name        string     `arg:"" name:"name" help:"The name of the StatefulSet. Its nodes are NAME-0, NAME-1 and so on."`
	Replicas    uint64     `arg:"" name:"replicas" help:"The intended number of pods."`
	IfReachable bool       `name:"if-reachable" help:"Succeed with a warning if the store is down or not ready. Wrong credentials are still an error."`
}

// Help is shown under the usage line.
func (checkScaleCmd) Help() string {
	return `The Helm chart runs this before upgrades and rollbacks. ` +
		`The exit code is 1 if a pod that would be stopped is still a node of the cluster. ` +
		`It is also 1 while the store serves, but a node or its metadata is down or catching up, because Kubernetes would stop a second one.`
}

// Run is called by kong.
func (c *checkScaleCmd) Run(ctx context.Context, d Deps) error {
	var stopped, absent []string
	asked, down := false, false
	err := c.Flags.withClient(ctx, d, func(ctx context.Context, client *admin.Client) error {
		asked = true
		// A node that is not ready may have an incomplete list.
		if err := client.Ready(ctx); err != nil {
			refused, _ := errors.AsType[*admin.RefusedError](err)
			down = isOutage(err) || refused != nil && refused.Status == http.StatusBadRequest // this change turns its TLS off
			return err
		}
		s, err := admin.GetStatus.Call(ctx, client, 0)
		down, absent = isOutage(err), absentNodes(&s)
		for _, node := range s.Nodes {
			suffix, ok := strings.CutPrefix(node.Name, c.Name+"-")
			if ordinal, err := strconv.ParseUint(suffix, 10, 64); ok && err == nil && ordinal >= c.Replicas {
				stopped = append(stopped, node.Name)
			}
		}
		return err
	})
	if !asked && c.IfReachable && errors.Is(err, fs.ErrNotExist) { // before an installation, the credentials may not exist yet
		short, cancel := context.WithTimeout(ctx, statusTimeout)
		defer cancel()
		down = isOutage(c.Flags.AdminListen.client(d).Ready(short))
	}
	switch {
	case down && c.IfReachable:
		_, err = terminal.Fprintf(d.Stdout, "warning: the number of pods was not checked: %v\n", err)
		return err
	case err != nil:
		return err
	case len(stopped) > 0:
		return fmt.Errorf("scaling to %d would stop nodes of the cluster (%s): run 'cairn cluster leave NODE' for each, and wait until 'cairn status' no longer lists them", c.Replicas, strings.Join(stopped, ", "))
	case len(absent) > 0:
		return fmt.Errorf("some nodes are down, not ready or without a drive of their metadata (%s), "+
			"and Kubernetes would stop another pod without waiting for them: "+
			"bring them back first. If this change is their repair, repeat the Helm command with --no-hooks", strings.Join(absent, ", "))
	}
	_, err = terminal.Fprintf(d.Stdout, "scaling to %d stops no node of the cluster\n", c.Replicas)
	return err
}

// absentNodes returns the nodes that cannot stand in for another one now.
func absentNodes(s *status.Status) (names []string) {
	behind := map[string]bool{}
	for _, g := range s.Groups {
		for _, r := range g.Replicas {
			behind[r.Node] = behind[r.Node] || (r.Voter && r.State != "leader" && r.State != "follower")
		}
	}
	for _, n := range s.Nodes {
		if n.State == "down" || n.Silent || n.NotReady != "" || behind[n.Name] {
			names = append(names, n.Name)
		}
	}
	return names
}

// isOutage distinguishes a store that cannot respond from one that rejects the request.
func isOutage(err error) bool {
	if refused, ok := errors.AsType[*admin.RefusedError](err); ok {
		return refused.Status >= http.StatusInternalServerError
	}
	return err != nil && !errors.Is(err, context.Canceled)
}
