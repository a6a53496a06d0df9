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
	"cairn/storage/terminal"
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
	return `The Helm chart runs this before upgrades and rollbacks. The exit code is 1 if a pod that would be stopped is still a node of the cluster.`
}

// Run is called by kong.
func (c *checkScaleCmd) Run(ctx context.Context, d Deps) error {
	var stopped []string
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
		down = isOutage(err)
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
	}
	_, err = terminal.Fprintf(d.Stdout, "scaling to %d stops no node of the cluster\n", c.Replicas)
	return err
}

// isOutage distinguishes a store that cannot respond from one that rejects the request.
func isOutage(err error) bool {
	if refused, ok := errors.AsType[*admin.RefusedError](err); ok {
		return refused.Status >= http.StatusInternalServerError
	}
	return err != nil && !errors.Is(err, context.Canceled)
}
