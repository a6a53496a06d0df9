package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"cairn/storage/base/terminal"
)

// remover is a command that empties, forgets or overwrites something.
type remover interface {
	// removal describes the effect of the command in a whole sentence, or returns "" if its arguments remove nothing.
	removal() string
}

// planner is a remover whose effect depends on the state of the store. It shows its plan before it is confirmed.
type planner interface {
	showPlan(ctx context.Context, d Deps) error
}

// yesFlag is in every remover.
type yesFlag struct {
	Yes bool `name:"yes" short:"y" env:"CAIRN_YES" help:"Do not ask for confirmation. Use it in scripts."`
}

// confirm asks the person at the terminal before a remover does its work. Without a terminal, it requires --yes or
// CAIRN_YES.
// A remover needs a name or a flag for everything it removes, and never takes it from a configuration file.
func confirm(ctx context.Context, parsed *kong.Context, d Deps) error {
	selected := parsed.Selected()
	if selected == nil {
		return nil
	}
	r, ok := selected.Target.Addr().Interface().(remover)
	if !ok {
		return nil
	}
	if p, ok := r.(planner); ok {
		if d.message != nil && d.Ask != nil { // the message appears only after the question
			d.Stdout = io.MultiWriter(d.Stdout, d.Stderr)
		}
		if err := p.showPlan(ctx, d); err != nil {
			return err
		}
	}
	text := r.removal()
	if text == "" || slices.ContainsFunc(selected.Flags, func(f *kong.Flag) bool { return f.Name == "yes" && parsed.FlagValue(f) == true }) {
		return nil
	}
	if d.remote() {
		text = fmt.Sprintf("Context %s: %s", d.selected.context.Name, text)
	}
	if d.Ask == nil {
		terminal.Fprintln(d.Stderr, text)
		return usage(errors.New("cannot ask for confirmation without a terminal, so nothing was changed: add --yes, or set CAIRN_YES=true"))
	}
	terminal.Fprintf(d.Stderr, "%s\nContinue? [y/N] ", text)
	answer, err := bufio.NewReader(d.Ask).ReadString('\n')
	if err != nil && answer == "" {
		fmt.Fprintln(d.Stderr)
	}
	if !slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(answer))) {
		return errors.New("not confirmed: nothing was changed")
	}
	return nil
}

// removalOf returns the sentence that fits the flags: lost or moved.
func (l *leaveFlags) removalOf(lost, moved string) string {
	switch {
	case l.Plan || l.Stay:
		return ""
	case l.Lost:
		return lost
	}
	return moved
}

func (l *leaveCmd) removal() string {
	switch {
	case (l.Zone == "") == (l.Node == ""): // which is refused
		return ""
	case l.Zone != "":
		return l.removalOf(fmt.Sprintf("This permanently gives up all data that only the nodes of zone %s have.", l.Zone),
			fmt.Sprintf("This moves all data off all nodes of zone %s and then removes them from the store. To cancel while data is being moved: %s", l.Zone, fmt.Sprintf("cairn cluster leave --zone %s --cancel", l.Zone)))
	}
	return l.removalOf(fmt.Sprintf("This permanently gives up all data that only node %s has.", l.Node),
		fmt.Sprintf("This moves all data off node %s and then removes it from the store. To cancel while data is being moved: %s", l.Node, fmt.Sprintf("cairn cluster leave %s --cancel", l.Node)))
}

func (r *driveRetireCmd) removal() string {
	return r.removalOf(fmt.Sprintf("This permanently gives up all data that only drive %s has.", r.Drive),
		fmt.Sprintf("This moves all data off drive %s and then removes it from the store. To cancel while data is being moved: %s", r.Drive, fmt.Sprintf("cairn drive retire %s --cancel", r.Drive)))
}

func (r *driveReplaceCmd) removal() string {
	switch {
	case r.Plan:
		return ""
	case r.Force:
		return fmt.Sprintf("This creates a new, empty drive in %s, even if the old one has the last copies of some data. That data is lost.", r.Drive)
	}
	return fmt.Sprintf("This creates a new, empty drive in %s and fills it from the other drives. Existing files are moved to a subdirectory.", r.Drive)
}

func (*finalizeCmd) removal() string {
	return "This ends the upgrade: the previous release can no longer be started on this store."
}

func (r *recoverCmd) removal() string {
	if r.Plan || len(r.Lost) == 0 {
		return ""
	}
	return fmt.Sprintf("This permanently gives up the metadata on %s. The newest changes may be lost. "+
		"If one of two copies is left, that includes revocations of access while it was down. "+
		"Keep lost drives disconnected, and never start lost nodes without the others.", strings.Join(r.Lost, ", "))
}

func (r *restoreMetadataCmd) removal() string {
	if !r.Replace {
		return ""
	}
	return fmt.Sprintf("This replaces the store's metadata with the backup in %s. All later changes are lost.", r.From)
}

func (r *salvageReleaseCmd) removal() string {
	if r.Force {
		return "This permanently deletes all data that no object refers to. Objects that lack data can then no longer be linked to it, even if a missing drive returns."
	}
	return "This permanently deletes the data of all writes that the recovered or restored metadata lacks."
}

func (c *userDeleteCmd) removal() string {
	if c.Which.Key != "" {
		return fmt.Sprintf("This permanently deletes access key %s of user %s.", c.Which.Key, c.Which.Name)
	}
	return fmt.Sprintf("This permanently deletes user %s with all its keys and policies.", c.Which.Name)
}

func (c *mappingRemoveCmd) removal() string {
	return fmt.Sprintf("This removes group mapping %s. Sessions and share links immediately lose its permissions.", c.ID)
}

func (c *keysDeleteCmd) removal() string {
	return fmt.Sprintf("This disables key %s now and deletes it after %d days. Then everything that it encrypts is permanently unreadable. To cancel until then: 'cairn keys cancel-deletion %s'", c.Which.Key, c.Days, c.Which.Key)
}

func (r *keysServiceRemoveCmd) removal() string {
	return fmt.Sprintf("This deletes the settings and secrets of key service %s.", r.Name)
}

func (a *targetAddCmd) removal() string {
	if !a.Replace {
		return ""
	}
	return fmt.Sprintf("This replaces all settings and secrets of event target %s, if it exists.", a.Name)
}

func (r *targetRemoveCmd) removal() string {
	if r.Force {
		return fmt.Sprintf("This deletes the settings and secrets of event target %s. Events that wait for it and its dead letters are lost.", r.Name)
	}
	return fmt.Sprintf("This deletes the settings and secrets of event target %s.", r.Name)
}

func (t *alarmTellCmd) removal() string {
	if len(t.Targets) > 0 {
		return ""
	}
	return "This removes all targets: cairn no longer sends notifications of alarms."
}
