package model

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The provider checks each write and delete against docs/internals/offsite.md. It knows only the names and dates of files,
// and this file imports nothing of cairn. Only a restore shows whether a deleted pack was still needed.

// The folders of a repository.
const (
	keysFolder   = "keys/"
	packsFolder  = "data/"
	piecesFolder = "rows/"
	roundsFolder = "rounds/"
)

// The kinds of manifests that the rules name.
const (
	backupKind     = "backup"
	tierKind       = "tier"
	leaseKind      = "lease"
	holdKind       = "hold"
	checkpointKind = "checkpoint"
	forgottenKind  = "forgotten"
)

const calendarDay = 24 * time.Hour

// rights is what a store may do in a bucket.
type rights int

const (
	mayRead  rights = iota // a drill, or the command line
	mayLease               // until its restore is confirmed
	mayPrune
)

// What the provider has seen, for the tests that require it.
const (
	prunedRound = "pruned round"
	prunedPack  = "pruned pack"
)

// manifest is a file in the folder of rounds.
type manifest struct {
	cloudFile
	writer, kind string
	number       int
	keep         time.Duration
}

// manifest parses rounds/WRITER/NUMBER-KIND-RETENTION-NONCE.
func (f cloudFile) manifest() (m manifest, ok bool) {
	fields := strings.FieldsFunc(f.key, func(r rune) bool { return r == '/' || r == '-' })
	if !strings.HasPrefix(f.key, roundsFolder) || len(fields) != 6 {
		return m, false
	}
	number, numberErr := strconv.Atoi(fields[2])
	days, daysErr := strconv.Atoi(strings.TrimSuffix(fields[4], "d"))
	return manifest{f, fields[1], fields[3], number, time.Duration(days) * calendarDay}, numberErr == nil && daysErr == nil
}

func (m manifest) isRound() bool { return m.kind == backupKind || m.kind == tierKind }

func (m manifest) onlyKeepsPacks() bool { return m.kind == leaseKind || m.kind == holdKind }

// label is the name by which an operator chooses a round.
func (m manifest) label() string { return fmt.Sprintf("%s-%d", m.writer, m.number) }

func (m manifest) succeeds(earlier manifest) bool {
	if m.writer != earlier.writer || m.number <= earlier.number {
		return false
	}
	byAnyRound := earlier.kind == tierKind || earlier.kind == checkpointKind || earlier.kind == holdKind
	succeedsAsRound := byAnyRound && m.isRound()
	succeedsByKind := m.kind == earlier.kind && !m.onlyKeepsPacks()
	return m.kind == forgottenKind || succeedsByKind || succeedsAsRound
}

// expired reports whether one of all has succeeded m for its retention and a grace. A lease needs no successor.
func (m manifest) expired(all []manifest, grace time.Duration) bool {
	isOld := func(o manifest) bool { return time.Since(o.written)+time.Second >= m.keep+grace } // a listing has whole seconds
	if m.kind == leaseKind && isOld(m) {
		return true
	}
	return slices.ContainsFunc(all, func(o manifest) bool { return o.succeeds(m) && isOld(o) })
}

// manifests returns those of a bucket, the oldest first.
func (c *cloud) manifests(bucket string) (all []manifest) {
	c.change(func() { all = c.manifestsLocked(bucket) })
	return all
}

func (c *cloud) manifestsLocked(bucket string) (all []manifest) {
	for _, f := range c.below(bucket + "/" + roundsFolder) {
		if m, ok := f.manifest(); ok {
			all = append(all, m)
		}
	}
	slices.SortFunc(all, func(a, b manifest) int { return a.serial - b.serial })
	return all
}

func (c *cloud) object(check Check, format string, args ...any) {
	c.broken = append(c.broken, Failure{check, fmt.Sprintf(format, args...)})
}

// takeFindings returns the rules that were broken, and the checks that were made, since its last call.
func (c *cloud) takeFindings() (broken []Failure, checked []string) {
	c.change(func() { broken, checked, c.broken, c.checked = c.broken, c.checked, nil, nil })
	return broken, checked
}

func (c *cloud) checkWrite(f *cloudFile) {
	const compressed = "\x28\xb5\x2f\xfd" // zstd could hide a word without any key
	if strings.Contains(f.key, secretWord) || bytes.Contains(f.content, []byte(secretWord)) || bytes.HasPrefix(f.content, []byte(compressed)) {
		c.object(ClearTextOffsite, "%v has written %s without encryption", f.by, f.name())
	}
	if old := c.files[f.name()]; old != nil && !bytes.Equal(old.content, f.content) {
		c.object(EarlyRemoteDelete, "%v has overwritten %s", f.by, f.name())
	}
	m, _ := f.manifest()
	switch r := c.rights[f.by]; {
	case r == mayRead:
		c.object(DrillWrites, "%v has written %s", f.by, f.name())
	case r == mayLease && m.kind != leaseKind:
		c.object(UnconfirmedChange, "%v has written %s before 'cairn confirm'", f.by, f.name())
	}
}

func (c *cloud) checkDelete(f *cloudFile, by *offsiteStore) {
	switch c.rights[by] {
	case mayRead:
		c.object(DrillWrites, "%v has deleted %s", by, f.name())
	case mayLease:
		c.object(UnconfirmedChange, "%v has deleted %s before 'cairn confirm'", by, f.name())
	}
	all := c.manifestsLocked(f.bucket)
	m, isManifest := f.manifest()
	// A clone has the writer of its original, so this asks who has really written the files.
	replaced := slices.ContainsFunc(all, func(o manifest) bool {
		sameUse := o.kind == backupKind || o.kind == m.kind
		return o.serial > m.serial && ((o.by == m.by && sameUse) || (o.kind == forgottenKind && o.writer == m.writer))
	})
	switch {
	case m.isRound() && !replaced:
		c.object(LastRoundRemoved, "%v has deleted %s, the last round of %v", by, f.name(), f.by)
	case isManifest && !m.expired(all, calendarDay):
		c.object(EarlyRemoteDelete, "%v has deleted %s, although no successor has existed for its retention and a day", by, f.name())
	case !isManifest && (strings.HasPrefix(f.key, keysFolder) || time.Since(f.written) < 2*calendarDay):
		c.object(EarlyRemoteDelete, "%v has deleted %s after %v", by, f.name(), time.Since(f.written))
	case m.isRound():
		c.checked = append(c.checked, prunedRound)
	case strings.HasPrefix(f.key, packsFolder):
		c.checked = append(c.checked, prunedPack)
	}
}
