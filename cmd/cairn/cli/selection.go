package cli

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"cairn/server/status"
	"cairn/storage/base/terminal"
)

// contextVariable selects a context for all commands of a shell. No file stores a current context: it would redirect
// the scripts and cron jobs that mean the local server.
const contextVariable = "CAIRN_CONTEXT"

// contextFlag is in every command that can work on a remote store.
type contextFlag struct {
	Context string `name:"context" placeholder:"NAME" help:"Use this remote store instead of the local server: see 'cairn context --help'. The default is the variable CAIRN_CONTEXT."`
}

// selection is the store that a command line means. With the zero value, commands take their flags literally.
type selection struct {
	context   *storeContext   // if set, the only source of addresses and credentials
	defaulted map[string]bool // the flags that neither the command line nor a variable or the configuration file sets
	typed     map[string]bool // the flags on the command line
	flags     string          // select the same store in another command; quoted for a shell, each after a space

	connection connection
}

// remote reports whether the command works on the store of a context.
func (d Deps) remote() bool { return d.selected.context != nil }

// selectStore reads the selection from a parsed command line.
func selectStore(parsed *kong.Context, d Deps) (s selection, err error) {
	if parsed.Selected() == nil {
		return s, nil
	}
	s.defaulted, s.typed, s.connection = map[string]bool{}, map[string]bool{}, readConnection(parsed.Selected().Flags)
	for _, f := range parsed.Selected().Flags {
		s.defaulted[f.Name], s.typed[f.Name] = !given(parsed, f), isTyped(parsed, f)
		if locatesStore(f) && (s.typed[f.Name] || (len(f.Envs) > 0 && os.Getenv(f.Envs[0]) != "")) {
			s.flags += shellFlag(f.Name, fmt.Sprint(f.Target.Interface()))
		}
	}
	name, err := contextName(parsed)
	if name != "" {
		s.context, err = loadContext(d, name)
		s.flags = shellFlag("context", name)
	}
	return s, err
}

func locatesStore(f *kong.Flag) bool {
	return f.Tag.Has("locates") || slices.Contains([]string{"config", "data-dir", "admin", "admin-listen", "listen"}, f.Name)
}

func isTyped(parsed *kong.Context, f *kong.Flag) bool {
	return slices.ContainsFunc(parsed.Path, func(p *kong.Path) bool { return p.Flag == f && !p.Resolved })
}

func shellFlag(name, value string) string {
	if !regexp.MustCompile(`^[\w./:-]+$`).MatchString(value) {
		value = shellQuote(value)
	}
	return " --" + name + "=" + value
}

// inAdvice adds the flags that select the store to each 'cairn ...' in a text.
func (s selection) inAdvice(text string) string {
	return regexp.MustCompile(` 'cairn [\w .-]+'`).ReplaceAllStringFunc(text, func(command string) string {
		if strings.HasSuffix(command, " --help'") || strings.Fields(command)[1] == "context" {
			return command
		}
		return strings.TrimSuffix(command, "'") + terminal.Escape(s.flags) + "'"
	})
}

// inNotes applies inAdvice to the notes of a restore.
func (s selection) inNotes(notes []status.RestoreNote) {
	for i := range notes {
		notes[i].Text = s.inAdvice(notes[i].Text)
	}
}

// inError applies inAdvice to an error of a command that works with history. The advice of other commands can mean
// another store or node.
func (s selection) inError(command *kong.Node, err error) error {
	if err == nil || command == nil {
		return err
	}
	switch command.Target.Addr().Interface().(type) {
	case *bucketRestoreCmd, *bucketHistoryCmd, *bucketChangesCmd, *bucketPurgeCmd:
		return &rewordedError{err, s.inAdvice(err.Error())}
	}
	return err
}

type rewordedError struct {
	err  error
	text string
}

func (e *rewordedError) Error() string { return e.text }
func (e *rewordedError) Unwrap() error { return e.err }

// contextName returns the selected context, or "" for the local server. Flags override variables. Two flags or two
// variables that may mean different stores are an error.
func contextName(parsed *kong.Context) (string, error) {
	command := parsed.Selected()
	if !hasFlag(command, "config") || command.Name == "server" || command.Parent.Name == "salvage" && !hasFlag(command, "context") {
		return "", nil // it asks no store
	}
	var names []string
	var localFlag, localVariable string
	for _, f := range command.Flags {
		typed := isTyped(parsed, f)
		switch {
		case f.Name == "context" && typed:
			names = []string{fmt.Sprint(parsed.FlagValue(f))}
		case !locatesStore(f):
		case typed:
			localFlag = f.Name
		case len(f.Envs) > 0 && os.Getenv(f.Envs[0]) != "":
			localVariable = f.Envs[0]
		}
	}
	name, inVariable := os.LookupEnv(contextVariable)
	switch {
	case slices.Contains(names, ""):
		return "", errors.New("--context needs the name of one context: 'cairn context list' shows them")
	case len(names) == 1 && localFlag != "":
		return "", fmt.Errorf("--context and --%s both select a store: remove one of them", localFlag)
	case len(names) == 1:
		return names[0], nil
	case !inVariable || localFlag != "":
		return "", nil
	case name == "":
		return "", fmt.Errorf("%s is empty: set it to the name of a context, or unset it to use the local server", contextVariable)
	case !hasFlag(command, "context"):
		return "", fmt.Errorf("%s is set, but this command works only on the local server: unset the variable, or add --config or --data-dir", contextVariable)
	case localVariable != "":
		return "", fmt.Errorf("%s and %s both select a store: unset one of them, or add --context", contextVariable, localVariable)
	}
	return name, nil
}

func hasFlag(command *kong.Node, name string) bool {
	return slices.ContainsFunc(command.Flags, func(f *kong.Flag) bool { return f.Name == name })
}
