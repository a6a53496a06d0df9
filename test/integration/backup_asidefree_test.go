//go:build integration

package integration

import (
	"slices"
	"strings"
	"testing"
	"time"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/status"
	"cairn/storage/base/errs"
	"cairn/storage/drive/vfsx"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/memfs"
	"cairn/test/testkit/wait"
)

// TestSetAsideIsListedAndFreed: status shows what an earlier release has set aside. Only that can be freed, and only
// while the metadata has all of its replicas.
func TestSetAsideIsListedAndFreed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const drive, other = "/data/zone-a/drive-1", "/data/zone-b/drive-1"
		w := &backupWorld{t: t, fs: memfs.New()}
		w.open()
		w.put("doc", []byte("stays"))
		w.close()
		entries := []string{"/data/unused-0123456789abcdef", drive + "/replaced-20250102T030405Z", drive + "/state.corrupt"}
		for _, dir := range entries {
			if err := vfsx.MakeDir(w.fs, dir); err != nil {
				t.Fatal(err)
			}
			if err := vfsx.ReplaceFile(w.fs, dir+"/rows", make([]byte, 3000)); err != nil {
				t.Fatal(err)
			}
		}
		w.rename(other, other+"-away")
		w.open()
		defer w.close()
		var s status.Status
		wait.Until(t, time.Minute, "status lists the entries", func() bool {
			s = w.c.Status(t.Context())
			return len(s.SetAside) == len(entries)
		})
		var text strings.Builder
		show.Status(&text, &s, time.Now())
		for i, a := range s.SetAside {
			if a.Path != entries[i] || a.Bytes != 3000 || a.Command != "cairn aside delete "+a.Path || !strings.Contains(text.String(), a.Command) {
				t.Errorf("status has %+v, want %s with 3000 bytes, and its command in:\n%s", a, entries[i], &text)
			}
			if err := w.c.Aside.FreeDir(t.Context(), "", a.Path); !errs.Is(err, errs.Conflict) {
				t.Errorf("freeing %s while a drive is away returns %v, want Conflict", a.Path, err)
			}
		}
		w.rename(other+"-away", other)
		for _, path := range []string{"/data", drive, drive + "/state", drive + "/state.corrupt/rows", drive + "/state.corrupt/..", "state.corrupt"} {
			if err := w.c.Aside.FreeDir(t.Context(), "", path); !errs.Is(err, errs.NotFound) {
				t.Errorf("freeing %s returns %v, want NotFound", path, err)
			}
		}
		for _, path := range entries {
			wait.Until(t, 10*time.Minute, path+" is freed", func() bool { return w.c.Aside.FreeDir(t.Context(), "", path) == nil })
			listed := slices.ContainsFunc(w.c.Status(t.Context()).SetAside, func(a status.SetAside) bool { return a.Path == path })
			if _, err := w.fs.Stat(path); err == nil || listed {
				t.Errorf("%s still exists or is listed, want it deleted", path)
			}
		}
		w.want("doc", []byte("stays"))
	})
}
