package conditions

import (
	"time"

	"cairn/server/status"
)

// ofColderClasses returns the conditions of colder storage classes: their protection, their drives, and moves to them.
func ofColderClasses() []Row {
	return []Row{{
		Name: "class-weaker", Severity: status.Warning, After: 10 * time.Minute,
		When:  "colder classes lack the space or the drives to survive as many failed drives as STANDARD, usually after an upgrade",
		Title: "Colder classes survive less than STANDARD",
		Do: "Add drives or delete objects: 'cairn status' shows what is missing. To accept less protection, give these classes a " +
			"level of their own (docs/guides/storage-classes.md)",
		find: classesWeaker,
	}, {
		Name: "cold-drives", Severity: status.Warning, After: 10 * time.Minute,
		When:  "the drives with the label `cold` are full, or too few for the protection of archives",
		Title: "Archives do not fit on the cold drives",
		Do:    "Archives use other drives if those can protect them. Add cold drives: 'cairn status' shows the cause",
		find:  coldDrives,
	}, {
		Name: "lifecycle-late", Severity: status.Warning, After: 10 * time.Minute,
		When:  "moves or removals of lifecycle rules have waited for more than a day, or two if the drives rest",
		Title: "Lifecycle rules on {node} do not keep up",
		Do:    "'cairn lifecycle status' shows why they wait. If nothing fails, upload directly to the colder class, or add drives or nodes",
		find:  reported("lifecycle-late"),
	}}
}

func classesWeaker(v *View) []found {
	if p := v.Status.Protection; p != nil && p.Shortfall != "" {
		return []found{{text: p.Shortfall}}
	}
	return nil
}

func coldDrives(v *View) []found {
	if m := v.Status.Media; m != nil && m.ColdProblem != "" {
		return []found{{text: m.ColdProblem}}
	}
	return nil
}
