package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/alecthomas/kong"

	"cairn/storage/base/terminal"
)

const summary = "cairn is a distributed, S3-compatible object store."

const examples = `Get started:

  cairn server                   one drive, data in ./data
  cairn try                      write, read and delete objects
  cairn bucket create photos     a first bucket`

const manualLocation = `The manual is in the directory docs of the source code and of each release,
and in /usr/share/doc/cairn/docs if cairn was installed from a package.`

// description begins the manual page of cairn itself.
const description = summary + "\n\n" + examples + "\n\n" + manualLocation

// commandSection is a title with the names of its commands.
type commandSection struct {
	title string
	names []string
}

// commonCommands returns the commands that 'cairn --help' describes. It only names the others.
func commonCommands() []commandSection {
	return []commandSection{
		{"Get started:", []string{"server", "try", "credentials", "status"}},
		{"Daily work:", []string{"bucket", "user", "lifecycle", "events", "drive", "cluster", "alarms", "backup"}},
	}
}

// printHelp prints the help of a command. If the command accepts all settings of a server, it shows only those that
// find the server: the others would bury its own flags.
func printHelp(options kong.HelpOptions, ctx *kong.Context) error {
	if ctx.Selected() == nil {
		return printOverview(ctx.Stdout, ctx.Model.Node)
	}
	for n := ctx.Selected(); n != nil; n = n.Parent {
		n.Group = nil // or its subcommands would appear under the title of its group
	}
	left := false
	if n := ctx.Selected(); n.Name != "server" {
		for _, f := range n.Flags {
			if f.Group != nil && f.Name != "config" && f.Name != "data-dir" { // only a server's settings are in groups
				f.Hidden, left = true, true
			}
		}
	}
	if err := kong.DefaultHelpPrinter(options, ctx); err != nil || !left {
		return err
	}
	_, err := fmt.Fprintln(ctx.Stdout, "\nThis command also accepts all other flags of the server: see 'cairn server --help'.")
	return err
}

// printOverview prints the help of cairn itself.
func printOverview(w io.Writer, root *kong.Node) error {
	rest := children(root)
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	terminal.Fprintf(table, "Usage: cairn <command> [flags]\n\n%s\n", summary)
	for _, section := range commonCommands() {
		terminal.Fprintf(table, "\n%s\n", section.title)
		for _, name := range section.names {
			i := slices.IndexFunc(rest, func(n *kong.Node) bool { return n.Name == name })
			terminal.Fprintf(table, "  %-11s  %s\n", name, rest[i].Help)
			rest = slices.Delete(rest, i, i+1)
		}
	}
	terminal.Fprintf(table, "\nMore commands:\n")
	for _, section := range byGroup(rest) {
		terminal.Fprintf(table, "  %s\t%s\n", section.title, strings.Join(section.names, ", "))
	}
	terminal.Fprintf(table, "\nRun 'cairn <command> --help' for the details of a command.\n"+manualLocation+"%s\n",
		terminal.Formatted(exitCodeHelp()))
	return table.Flush()
}

// byGroup returns the names of commands under the titles of their groups. The commands of a group must be adjacent.
func byGroup(commands []*kong.Node) (sections []commandSection) {
	for _, n := range commands {
		if len(sections) == 0 || sections[len(sections)-1].title != n.Group.Title {
			sections = append(sections, commandSection{title: n.Group.Title})
		}
		last := &sections[len(sections)-1]
		last.names = append(last.names, n.Name)
	}
	return sections
}
