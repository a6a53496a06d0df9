package repository

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// The folders of a repository.
const (
	keysFolder   = "keys/"
	packsFolder  = "data/"
	piecesFolder = "rows/"
	roundsFolder = "rounds/"
)

// ID identifies a repository in the rows of a store. It is never 0.
type ID uint64

// Writer identifies one store, or one copy of a store, among those that write to a repository.
type Writer [6]byte

// NewWriter returns a random Writer.
func NewWriter() (w Writer) {
	rand.Read(w[:]) // never fails
	return w
}

func (w Writer) String() string { return hex.EncodeToString(w[:]) }

// MarshalText implements encoding.TextMarshaler.
func (w Writer) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, w[:]), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (w *Writer) UnmarshalText(text []byte) error { return decodeHex(w[:], text) }

// FileID identifies a pack or piece: its Writer, and random bytes.
type FileID [18]byte

// NewFileID returns a random ID for a file of the writer.
func (w Writer) NewFileID() (id FileID) {
	rand.Read(id[copy(id[:], w[:]):]) // never fails
	return id
}

// Writer returns the writer of the file.
func (id FileID) Writer() Writer { return Writer(id[:]) }

// String returns the name of the file within its folder.
func (id FileID) String() string {
	return id.Writer().String() + "/" + hex.EncodeToString(id[len(Writer{}):])
}

// MarshalText implements encoding.TextMarshaler.
func (id FileID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *FileID) UnmarshalText(text []byte) error {
	return decodeHex(id[:], []byte(strings.Replace(string(text), "/", "", 1)))
}

// Share returns the same number below n for each call, so that n rounds can divide the files among them.
func (id FileID) Share(n uint64) uint64 { return binary.BigEndian.Uint64(id[len(id)-8:]) % n }

func decodeHex(dst, text []byte) error {
	if len(text) != hex.EncodedLen(len(dst)) {
		return fmt.Errorf("%q does not have %d hexadecimal digits", text, hex.EncodedLen(len(dst)))
	}
	_, err := hex.Decode(dst, text)
	return err
}

// Kind is the purpose of a manifest.
type Kind string

// The kinds of manifests. Only the first two can be restored.
const (
	Backup     Kind = "backup"     // all rows, with copies of the local data
	Tier       Kind = "tier"       // all rows, without the local data
	Checkpoint Kind = "checkpoint" // the finished pieces and uploads of an unfinished round
	Lease      Kind = "lease"      // the packs that a restored store needs; it expires without a successor
	Hold       Kind = "hold"       // the same for a confirmed store; it stays until the writer has a round
	Forgotten  Kind = "forgotten"  // an operator has said that the writer is gone

	// Pin has the packs that a backup in another repository names. Only releases with formats 7 and 8 name packs in it.
	Pin Kind = "pin"
)

// Restorable reports whether manifests of this kind are complete rounds.
func (k Kind) Restorable() bool { return k == Backup || k == Tier }

// RoundName is the name of a manifest. It has all that decides about its expiry.
type RoundName struct {
	Writer   Writer `json:"writer"`
	Number   uint64 `json:"number"` // rises with each manifest of the writer
	Kind     Kind   `json:"kind"`
	KeepDays int    `json:"keep_days"` // how long it stays after its successor was written
	Nonce    uint32 `json:"nonce"`     // differs if two copies of a store have used the same number
}

// KeepDaysMax is the longest retention.
const KeepDaysMax = 36500

// String returns the name of the file within its folder.
func (n RoundName) String() string {
	return fmt.Sprintf("%s/%08d-%s-%dd-%08x", n.Writer, n.Number, n.Kind, n.KeepDays, n.Nonce)
}

// Label returns the short name by which operators choose a round.
func (n RoundName) Label() string { return fmt.Sprintf("%s-%d", n.Writer, n.Number) }

func (n RoundName) keep() time.Duration { return time.Duration(n.KeepDays) * day }

// parseRoundName is the inverse of String. A kind of a later release is valid.
func parseRoundName(name string) (n RoundName, ok bool) {
	writer, rest, _ := strings.Cut(name, "/")
	fields := strings.Split(rest, "-")
	if len(fields) != 4 || n.Writer.UnmarshalText([]byte(writer)) != nil {
		return n, false
	}
	// The comparison at the end finds every error.
	n.Number, _ = strconv.ParseUint(fields[0], 10, 64)
	n.KeepDays, _ = strconv.Atoi(strings.TrimSuffix(fields[2], "d"))
	nonce, _ := strconv.ParseUint(fields[3], 16, 32)
	n.Kind, n.Nonce = Kind(fields[1]), uint32(nonce)
	return n, n.String() == name && n.KeepDays <= KeepDaysMax
}
