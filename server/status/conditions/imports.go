package conditions

import (
	"fmt"
	"time"

	"cairn/server/status"
)

// importConditions returns the conditions of an import from another store.
func importConditions() []Row {
	return []Row{{
		Name: "import-waiting", Severity: status.Warning, After: 5 * time.Minute,
		When:  "the old store is unreachable or rejects the requests of an import",
		Title: "The import cannot continue",
		Do:    "Requests that need the old store fail. Restart it, or repair its network connection or the permissions of the import's key: 'cairn import status' shows the cause. Then the import continues",
		find: func(v *View) []found {
			i := v.Status.Import
			if i == nil || i.Error == "" {
				return nil
			}
			return []found{{since: &i.ErrorSince, text: "Requests that need the old store fail until the cause is gone. Then the import continues: " + i.Error}}
		},
	}, {
		Name: "import-problems", Severity: status.Warning, After: 10 * time.Minute,
		When:  "an import cannot copy some versions, or its comparison found problems",
		Title: "The import has problems",
		Do:    "If versions cannot be copied, check the drives and the log of the old store: cairn retries them. 'cairn import report' lists the problems of a comparison. Remove their causes, and finish the import again",
		find: func(v *View) []found {
			switch i := v.Status.Import; {
			case i == nil:
			case i.Problems > 0:
				return []found{{text: fmt.Sprintf("It cannot finish (problems: %d). 'cairn import report' lists them. Remove their causes, and finish the import again", i.Problems)}}
			case i.Failed > 0:
				return []found{{text: fmt.Sprintf("The old store does not return the data of some versions (%d). cairn retries them: check the drives and the log of the old store. "+
					"'cairn import status' shows the progress", i.Failed)}}
			}
			return nil
		},
	}}
}
