package cli

import (
	"errors"
	"strings"
)

// messageFlag is the flag --json of a command that reports its outcome in a few sentences. Commands that list or show
// something print their own JSON.
type messageFlag struct {
	AsJSON bool `name:"json" message:"" help:"Print JSON, for programs."`
}

func (f *messageFlag) wantsMessage() bool { return f.AsJSON }

// message is the output of a command with messageFlag.
type message struct {
	OK      bool   `json:"ok"`
	Message string `json:"message"` // the text for people; its wording can change
	Result  any    `json:"result,omitempty"`
	Error   string `json:"error,omitempty"`

	printed func() // see afterOutput
}

// setResult adds the values that programs need to the message, if there is one.
func (d Deps) setResult(v any) {
	if d.message != nil {
		d.message.Result = v
	}
}

// afterOutput calls fn once all that the command has printed so far has been written. Otherwise, it never does.
func (d Deps) afterOutput(fn func()) {
	if d.message != nil {
		d.message.printed = fn
	} else if !d.output.failed() {
		fn()
	}
}

func (o *output) failed() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err != nil
}

// printMessage runs a command, and prints its outcome as a message.
func printMessage(d Deps, run func(Deps) error) error {
	var text strings.Builder
	stdout, m := d.Stdout, &message{}
	d.Stdout, d.Terminal, d.message = &text, false, m
	err := run(d)
	m.OK, m.Message = err == nil, strings.TrimSpace(text.String())
	if err != nil {
		m.Error = err.Error()
	}
	if err = errors.Join(err, printJSON(stdout, m)); err == nil && m.printed != nil {
		m.printed()
	}
	return err
}
