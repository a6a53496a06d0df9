package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/admin"
	"cairn/server/events/target/catalog"
	"cairn/server/events/target/kinds"
	"cairn/server/status"
	"cairn/storage/base/terminal"
	"cairn/storage/base/textfile"
)

type eventTargetCmd struct {
	Add    targetAddCmd    `cmd:"" effect:"removes" help:"Add a target."`
	List   targetListCmd   `cmd:"" effect:"reads" help:"Show the targets and their settings."`
	Test   targetTestCmd   `cmd:"" effect:"changes" help:"Send a target a test message."`
	Remove targetRemoveCmd `cmd:"" effect:"removes" help:"Remove a target."`
	Kinds  targetKindsCmd  `cmd:"" effect:"reads" help:"Show the kinds of targets and their settings."`
}

type targetAddCmd struct {
	yesFlag     `embed:""`
	Flags       adminFlags    `embed:""`
	Name        string        `arg:"" name:"name" help:"The target's name. ARNs in notification configurations end with it."`
	Kind        string        `arg:"" name:"kind" help:"The kind of target: see 'cairn events target kinds'."`
	Set         []string      `name:"set" sep:"none" placeholder:"NAME=VALUE" help:"A setting. Repeat it for more."`
	Secret      []string      `name:"secret" sep:"none" placeholder:"NAME=@FILE|-|env:VAR" help:"A secret setting, read from a text file, the standard input or an environment variable. Surrounding spaces and empty lines are removed. Repeat it for more."`
	WhenFull    string        `name:"when-full" enum:"drop,hold" default:"drop" help:"What to do when the queue is full. drop: discard the oldest events. hold: reject requests that would create another event (503 SlowDown)."`
	QueueMax    uint64        `name:"queue-max" placeholder:"N" help:"Maximum of queued events and dead letters in each range (10 million)."`
	MaxAge      time.Duration `name:"max-age" placeholder:"DURATION" help:"Drop events that still fail at this age, except with --when-full hold. The default is no limit."` //nolint:lll // a tag cannot be wrapped
	CloudEvents bool          `name:"cloudevents" help:"Send CloudEvents 1.0 instead of S3's records."`
	MinIOFormat bool          `name:"minio-format" help:"Send MinIO's messages instead of S3's records."`
	Replace     bool          `name:"replace" help:"Replace an existing target of that name, with all its settings and secrets."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (targetAddCmd) Help() string {
	return `This sends nothing yet: to test the target, run 'cairn events target test NAME'. A bucket's notification configuration refers to the target by an ARN such as arn:aws:sqs:us-east-1:000000000000:NAME; region and account do not matter. The target named default receives the events for EventBridge.

  cairn events target add hooks webhook --set url=https://example.com/s3 --secret secret=@hooks.key
  cairn events target add default log          stores events for 'cairn events tail'`
}

// Run is called by kong.
func (a *targetAddCmd) Run(ctx context.Context, d Deps) error {
	spec := &admin.TargetSpec{
		Name: a.Name, Kind: a.Kind, WhenFull: a.WhenFull, QueueMax: a.QueueMax, CloudEvents: a.CloudEvents, MinIOFormat: a.MinIOFormat, Replace: a.Replace,
		Settings: map[string]string{}, Secrets: map[string]string{},
	}
	if a.MaxAge < 0 {
		return usage(fmt.Errorf("--max-age is %s: use a duration like 24h", a.MaxAge))
	}
	if a.MaxAge > 0 {
		spec.MaxAge = a.MaxAge.String()
	}
	if err := a.settings(spec); err != nil {
		return usage(err)
	}
	if err := a.secrets(spec, os.Stdin); err != nil {
		return err
	}
	client, err := a.Flags.client(d)
	if err != nil {
		return err
	}
	if err := admin.PutEventTarget.Call(ctx, client, spec); err != nil {
		return explain(client, err)
	}
	_, err = terminal.Fprintf(d.Stdout, "added target %s: to test it, run 'cairn events target test %s'\n", a.Name, a.Name)
	return err
}

// settings takes in what --set says. Secrets are refused: the list of processes shows flags to everyone.
func (a *targetAddCmd) settings(spec *admin.TargetSpec) error {
	for _, text := range a.Set {
		name, value, ok := strings.Cut(text, "=")
		if !ok || name == "" {
			return fmt.Errorf("--set %s: want NAME=VALUE; 'cairn events target kinds' lists the settings", text)
		}
		if _, twice := spec.Settings[name]; twice {
			return fmt.Errorf("--set %s is given twice", name)
		}
		if isSecret(a.Kind, name) {
			return fmt.Errorf("%s is a secret, which a list of processes would show: give it as --secret %s=@FILE, %s=- (standard input) or %s=env:VARIABLE", name, name, name, name)
		}
		spec.Settings[name] = value
	}
	return nil
}

func isSecret(kind, setting string) bool {
	return slices.ContainsFunc(kinds.All(), func(k catalog.Kind) bool {
		return k.Name == kind && slices.ContainsFunc(k.Settings, func(s catalog.Setting) bool { return s.Secret && s.Name == setting })
	})
}

// secrets reads the secrets that --secret names. Errors name the source of a secret, never its value.
func (a *targetAddCmd) secrets(spec *admin.TargetSpec, stdin io.Reader) error {
	read := false
	for _, text := range a.Secret {
		name, from, ok := strings.Cut(text, "=")
		if !ok || name == "" {
			return usage(errors.New("--secret wants NAME=@FILE, NAME=- or NAME=env:VARIABLE"))
		}
		if _, twice := spec.Secrets[name]; twice {
			return usage(fmt.Errorf("--secret %s is given twice", name))
		}
		if from == "-" && read {
			return usage(errors.New("--secret: only one secret can come from the standard input"))
		}
		read = read || from == "-"
		secret, err := readSecret(from, stdin)
		if errors.Is(err, errNoSecret) {
			return usage(fmt.Errorf("--secret %s: want %s=@FILE, %s=- (standard input) or %s=env:VARIABLE, since a list of processes would show the secret itself", name, name, name, name))
		}
		if err != nil {
			return fmt.Errorf("--secret %s: %w", name, err)
		}
		spec.Secrets[name] = secret
	}
	return nil
}

var errNoSecret = errors.New("this names no place")

// readSecret reads text from @FILE, env:VARIABLE or -, without the space and the empty lines around it. None is an
// error: nothing would be signed.
func readSecret(from string, stdin io.Reader) (secret string, err error) {
	where := "the standard input"
	if variable, ok := strings.CutPrefix(from, "env:"); ok {
		where = fmt.Sprintf("the variable %s", variable)
		if secret, ok = os.LookupEnv(variable); !ok {
			return "", fmt.Errorf("the variable %s is not set", variable)
		}
	} else if path, ok := strings.CutPrefix(from, "@"); ok {
		where = path
		if secret, err = textfile.Read(path); err != nil {
			return "", err
		}
	} else if from == "-" {
		data, err := io.ReadAll(io.LimitReader(stdin, textfile.BytesMax+1))
		if err == nil {
			secret, err = textfile.Decode(data)
		}
		if err != nil {
			return "", fmt.Errorf("%s: %w", where, err)
		}
	} else {
		return "", errNoSecret
	}
	if secret = strings.TrimSpace(secret); secret == "" {
		return "", fmt.Errorf("%s: %w", where, textfile.ErrEmpty)
	}
	return secret, nil
}

type targetListCmd struct {
	Flags adminFlags `embed:""`
	JSON  bool       `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (l *targetListCmd) Run(ctx context.Context, d Deps) error {
	client, err := l.Flags.client(d)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	all, err := admin.ListEventTargets.Call(ctx, client, admin.None{})
	if err != nil {
		return explain(client, err)
	}
	if l.JSON {
		enc := terminal.NewEncoder(d.Stdout)
		enc.SetIndent("", "  ")
		return enc.Encode(all)
	}
	show.Targets(d.Stdout, all)
	return nil
}

type targetTestCmd struct {
	Flags adminFlags `embed:""`
	Name  string     `arg:"" name:"name" help:"The target."`

	messageFlag `embed:""`
}

// Help is shown under the usage line.
func (targetTestCmd) Help() string {
	return `The server connects to the target, checks that its queue, topic or table exists, and sends a test message. The exit code is 0 if the target accepted it. Targets of kind log receive nothing.`
}

// Run is called by kong.
func (t *targetTestCmd) Run(ctx context.Context, d Deps) error {
	client, err := t.Flags.client(d)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if err := admin.TestEventTarget.Call(ctx, client, t.Name); err != nil {
		return explain(client, err)
	}
	all, err := admin.ListEventTargets.Call(ctx, client, admin.None{})
	if err != nil {
		return explain(client, err)
	}
	if slices.ContainsFunc(all, func(row status.EventTarget) bool { return row.Name == t.Name && row.Kind == catalog.LogKind }) {
		_, err = terminal.Fprintf(d.Stdout, "target %s is of kind %s, which sends nothing: to read its events, run 'cairn events tail'\n", t.Name, catalog.LogKind)
		return err
	}
	_, err = terminal.Fprintf(d.Stdout, "target %s accepted a test message\n", t.Name)
	return err
}

type targetRemoveCmd struct {
	yesFlag `embed:""`
	Flags   adminFlags `embed:""`
	Name    string     `arg:"" name:"name" help:"The target."`
	Force   bool       `name:"force" help:"Remove it even if it is in use. Its queued events, dead letters and future events are lost."`

	messageFlag `embed:""`
}

// Run is called by kong.
func (r *targetRemoveCmd) Run(ctx context.Context, d Deps) error {
	client, err := r.Flags.client(d)
	if err != nil {
		return err
	}
	if err := admin.RemoveEventTarget.Call(ctx, client, admin.RemoveTargetRequest{Name: r.Name, Force: r.Force}); err != nil {
		return explain(client, err)
	}
	_, err = terminal.Fprintf(d.Stdout, "removed target %s\n", r.Name)
	return err
}

type targetKindsCmd struct {
	Kind string `arg:"" optional:"" name:"kind" help:"Only this kind."`
	JSON bool   `name:"json" help:"Print JSON, for programs."`
}

// Run is called by kong.
func (k *targetKindsCmd) Run(d Deps) error {
	all := kinds.All()
	if shown := shownKinds(all, k.Kind); k.JSON && len(shown) > 0 {
		return printJSON(d.Stdout, shown)
	}
	if k.Kind == "" {
		for _, kind := range all {
			terminal.Fprintf(d.Stdout, "%-10s %s\n", kind.Name, kind.Help)
		}
		_, err := fmt.Fprintln(d.Stdout, "\nTo show the settings of one kind: 'cairn events target kinds KIND'")
		return err
	}
	var names []string
	for _, kind := range all {
		if kind.Name == k.Kind {
			printKind(d.Stdout, &kind)
			return nil
		}
		names = append(names, kind.Name)
	}
	return usage(fmt.Errorf("unknown kind %q: use one of %s", k.Kind, strings.Join(names, ", ")))
}

// shownKinds returns the JSON objects of the kind with a name, or of all kinds.
func shownKinds(all catalog.Catalog, name string) (shown []map[string]any) {
	for _, kind := range all {
		settings := []map[string]any{}
		for _, s := range kind.Settings {
			settings = append(settings, map[string]any{"name": s.Name, "help": s.Help, "required": s.Required, "secret": s.Secret, "default": s.Default})
		}
		if name == "" || name == kind.Name {
			shown = append(shown, map[string]any{"name": kind.Name, "help": kind.Help, "settings": settings})
		}
	}
	return shown
}

func printKind(w io.Writer, kind *catalog.Kind) {
	terminal.Fprintf(w, "%s: %s\n", kind.Name, kind.Help)
	for _, s := range kind.Settings {
		var notes []string
		if s.Required {
			notes = append(notes, "required")
		}
		if s.Secret {
			notes = append(notes, "secret")
		}
		if s.Default != "" {
			notes = append(notes, "default "+s.Default)
		}
		note := ""
		if len(notes) > 0 {
			note = " (" + strings.Join(notes, ", ") + ")"
		}
		terminal.Fprintf(w, "  %-20s %s%s\n", s.Name, s.Help, note)
	}
}
