package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/alecthomas/kong"
)

type manualCmd struct {
	Dir string `arg:"" placeholder:"DIR" help:"The directory, such as /usr/local/share/man/man1."`
}

// Run is called by kong.
func (m *manualCmd) Run(d Deps, k *kong.Kong) error {
	version, _, _ := strings.Cut(d.Version, " ")
	for _, n := range visible(k.Model.Node) {
		if err := os.WriteFile(filepath.Join(m.Dir, pageName(n)+".1"), []byte(manualPage(n, version)), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// pageName is the name of a command's page: cairn-events-tail for cairn events tail.
func pageName(n *kong.Node) string { return strings.ReplaceAll(n.FullPath(), " ", "-") }

// manualPage is the page of one command, in the language of man.
func manualPage(n *kong.Node, version string) string {
	var b strings.Builder
	help, detail := n.Help, n.Detail
	if n.Parent == nil { // the program's own help is a line and the rest
		help, detail, _ = strings.Cut(n.Help, "\n")
	}
	fmt.Fprintf(&b, ".TH %s 1 \"\" \"cairn %s\" \"cairn\"\n.SH NAME\n%s \\- %s\n.SH SYNOPSIS\n.B %s\n", strings.ToUpper(roff(pageName(n))), roff(version),
		roff(pageName(n)), roff(strings.TrimSuffix(help, ".")), roff(n.FullPath()))
	if len(children(n)) > 0 {
		b.WriteString("COMMAND\n")
	}
	for _, p := range n.Positional {
		fmt.Fprintf(&b, "%s\n", roff(p.Summary()))
	}
	b.WriteString("[OPTION]...\n")
	if text := strings.TrimSpace(detail); text != "" {
		b.WriteString(".SH DESCRIPTION\n" + roffText(text))
	}
	if list := children(n); len(list) > 0 {
		b.WriteString(".SH COMMANDS\n")
		for _, c := range list {
			fmt.Fprintf(&b, ".TP\n.BR %s (1)\n%s\n", roff(pageName(c)), roff(c.Help))
		}
	}
	if len(n.Positional) > 0 {
		b.WriteString(".SH ARGUMENTS\n")
		for _, p := range n.Positional {
			fmt.Fprintf(&b, ".TP\n.I %s\n%s\n", roff(p.Name), roff(p.Help))
		}
	}
	b.WriteString(".SH OPTIONS\n")
	group := ""
	for _, f := range flags(n) {
		if f.Group != nil && f.Group.Title != group {
			group = f.Group.Title
			fmt.Fprintf(&b, ".SS %s\n%s\n", roff(strings.TrimSuffix(group, ":")), roff(f.Group.Description))
		}
		fmt.Fprintf(&b, ".TP\n.B %s\n%s\n", roff(f.String()), roff(f.Help))
		if len(f.Envs) > 0 {
			fmt.Fprintf(&b, "Variable: %s.\n", roff(strings.Join(f.Envs, ", ")))
		}
	}
	if n.Parent != nil {
		fmt.Fprintf(&b, ".SH SEE ALSO\n.BR %s (1)\n", roff(pageName(n.Parent)))
	}
	return b.String()
}

// roff escapes text for a manual page.
func roff(s string) string {
	s = strings.NewReplacer(`\`, `\e`, "-", `\-`, "\n", " ").Replace(s)
	if strings.HasPrefix(s, ".") || strings.HasPrefix(s, "'") {
		s = `\&` + s
	}
	return s
}

// roffText writes paragraphs; indented lines are examples and stay as they are.
func roffText(text string) string {
	var b strings.Builder
	example := false
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n")
		if indented := strings.HasPrefix(line, "  "); indented != example && line != "" {
			example = indented
			b.WriteString(map[bool]string{true: ".PP\n.nf\n", false: ".fi\n"}[example])
		}
		if line == "" {
			line = ".PP"
		} else {
			line = roff(line)
		}
		b.WriteString(line + "\n")
	}
	if example {
		b.WriteString(".fi\n")
	}
	return b.String()
}
