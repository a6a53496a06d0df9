package status

import (
	"strings"
	"time"
)

// ExactTime formats a moment so that commands read it back in any time zone, to the millisecond.
func ExactTime(t time.Time) string {
	return strings.Replace(t.Format("2006-01-02 15:04:05.999 -07:00"), "+00:00", "UTC", 1)
}
