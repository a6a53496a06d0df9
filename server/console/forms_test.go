package console

import (
	"bytes"
	"io/fs"
	"maps"
	"testing"
)

// TestFormsWriteOnlyChanges: a form that changes something that exists uses changeForm of changes.js, which writes only
// what the user changed. These are all places that write in another way, and why.
func TestFormsWriteOnlyChanges(t *testing.T) {
	allowed := map[string]int{
		"/app/changes.js":     2,
		"/app/alarms.js":      1, // within a Resource
		"/app/logins.js":      1, // within a Resource
		"/app/object.js":      1, // within a Resource
		"/app/buckets.js":     2, // a new bucket
		"/app/events.js":      1, // a new event target
		"/app/objects.js":     1, // a new folder
		"/app/replication.js": 1, // a new site
		"/app/uploads.js":     1, // a new object
	}
	names, err := fs.Glob(app, "app/*")
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]int{}
	for _, name := range names {
		text, err := app.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if n := bytes.Count(text, []byte("'PUT'")); n > 0 {
			got["/"+name] = n
		}
	}
	if !maps.Equal(got, allowed) {
		t.Errorf("these files write: %v\nwant %v", got, allowed)
	}
}
