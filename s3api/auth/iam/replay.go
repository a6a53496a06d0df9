package iam

import (
	"context"
	"net/url"
	"strings"
)

// Replay describes a change that repeats a stored description of users: a file, or the export of another store. That
// description may be older than a revocation, so a replay undoes only the revocations of its own source.
//
// The caller declares this itself. It prevents accidents, and replaces no permission.
type Replay struct {
	Source  string // ImportSource or a FileSource; "": the change is no replay
	Confirm string // the ID of another source's Revocation that this change may undo
	Prune   bool   // the change disables a user only because the source no longer lists it
}

// ImportSource is the source of all imports.
const ImportSource = "import"

const sourceMax = 100 // bytes

// FileSource returns the source of all files of 'cairn apply' with this name, which may be empty.
func FileSource(name string) string { return "file:" + name }

// ReplayParameter is the parameter of IAM requests that contains an encoded Replay.
const ReplayParameter = "CairnReplay"

// Encode returns the text for ParseReplay.
func (r Replay) Encode() string {
	if r.Source == "" {
		return ""
	}
	v := url.Values{"source": {r.Source}, "confirm": {r.Confirm}}
	if r.Prune {
		v.Set("prune", "true")
	}
	return v.Encode()
}

// ParseReplay reads a result of Encode. For "", it returns the zero value.
func ParseReplay(text string) (Replay, error) {
	v, err := url.ParseQuery(text)
	r := Replay{v.Get("source"), v.Get("confirm"), v.Get("prune") == "true"}
	name, isFile := strings.CutPrefix(r.Source, FileSource(""))
	if text != "" && (err != nil || !isFile || len(name) > sourceMax || name != "" && !isName(name)) {
		return Replay{}, refuse(ValidationError, "The replay parameter must have the form source=file:NAME")
	}
	return r, nil
}

type replayKey struct{}

// WithReplay returns a context whose changes are replays.
func WithReplay(ctx context.Context, r Replay) context.Context {
	return context.WithValue(ctx, replayKey{}, r)
}

func replayOf(ctx context.Context) Replay {
	r, _ := ctx.Value(replayKey{}).(Replay)
	return r
}
