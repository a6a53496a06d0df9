package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"cairn/server/recovery/backup"
	"cairn/storage/base/terminal"
)

// restoredLevels is the protection levels in a backup.
type restoredLevels backup.Levels

// text warns that a restore undoes later changes of levels, zones and permissions. cairn cannot know those changes:
// they were in the metadata that was lost.
func (l restoredLevels) text() string {
	levels := []string{"not set"}
	if l.Level != "" {
		levels[0] = l.Level
	}
	for _, class := range slices.Sorted(maps.Keys(l.ClassLevels)) {
		levels = append(levels, fmt.Sprintf("%s for %s", l.ClassLevels[class], class))
	}
	return fmt.Sprintf(`Protection level in the backup: %s
A restored store has the protection levels and zones of the backup, and new objects get them. Rewrites to less protection wait for your confirmation. If you have changed levels or zones since, change them again right after the start: 'cairn protect LEVEL', 'cairn drive set-zone DRIVE ZONE' or 'cairn cluster set-zone NODE ZONE'.
Users, access keys and policies also return to the backup, so only the keys in the server's configuration work at first. `+
		`After the start, 'cairn confirm --plan' lists who else has access. `+
		`Revoke again what you have revoked since, and then run 'cairn confirm'.
Lifecycle rules, periods of history and scheduled deletions of KMS keys return too. They delete nothing until that confirmation, so repeat your later changes first.
`, strings.Join(levels, "; "))
}

// showPlan implements planner. It leaves the errors of a backup that cannot be read to Run.
func (r *restoreMetadataCmd) showPlan(ctx context.Context, d Deps) error {
	if r.removal() == "" || r.Yes {
		return nil // nothing is asked, and the result says the same
	}
	if from, err := r.Elsewhere.place(r.From, d.Now); err == nil {
		if b, err := backup.Open(ctx, from); err == nil {
			if levels, err := b.Levels(ctx); err == nil {
				terminal.Fprintf(d.Stderr, "%s", terminal.Formatted(restoredLevels(levels).text()))
			}
		}
	}
	return nil
}
