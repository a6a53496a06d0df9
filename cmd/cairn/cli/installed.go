package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/alecthomas/kong"
)

// installedConfig lets commands that ask a server find the one that runs as a service on this machine. If neither
// --config nor --data-dir nor their variables are set, and the working directory has no data of its own, the default of
// --config is the service's file. This does not apply to a server that is started by hand.
func installedConfig(path string) kong.Option {
	return kong.WithBeforeReset(func(ctx *kong.Context) error {
		selected := ctx.Selected()
		if selected == nil || selected.Name == "server" || selected.Name == "dev" {
			return nil
		}
		if _, err := os.Stat(path); err != nil {
			return nil
		}
		if name, err := contextName(ctx); name != "" || err != nil {
			return err
		}
		var file, data *kong.Flag
		for _, flag := range selected.Flags {
			switch flag.Name {
			case "config":
				file = flag
			case "data-dir":
				if selected.Name == "health" && !slices.ContainsFunc(ctx.Path, func(p *kong.Path) bool { return p.Flag == flag }) {
					continue // a health check means the service, whatever the working directory contains
				}
				data = flag
				if _, err := os.Stat(flag.Default); err == nil {
					return nil
				}
			default:
				continue
			}
			if given(ctx, flag) {
				return nil
			}
		}
		if file == nil {
			return nil
		}
		f, err := os.Open(path)
		optional := data == nil || selected.Parent.Name == "salvage" // the usual addresses may be right, and drives may have their own keys
		if errors.Is(err, fs.ErrPermission) && optional {
			return nil
		}
		if err != nil {
			return fmt.Errorf("the service's configuration: %w; run this with sudo, or name another server's with --config or --data-dir", err)
		}
		file.Default, file.HasDefault = path, true
		return f.Close()
	})
}

func given(ctx *kong.Context, flag *kong.Flag) bool {
	for _, env := range flag.Envs {
		if _, ok := os.LookupEnv(env); ok {
			return true
		}
	}
	for _, trace := range ctx.Path {
		if trace.Flag == flag {
			return true
		}
	}
	return false
}
