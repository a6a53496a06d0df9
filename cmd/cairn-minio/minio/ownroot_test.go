package minio

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"cairn/cmd/cairn-minio/cmdline"
	"cairn/test/testkit"
)

func TestDefaultCredentialsNeverFollowOwnOnes(t *testing.T) {
	const own, usual = "MINIO_ROOT_USER=admin MINIO_ROOT_PASSWORD=a-long-secret", "MINIO_ROOT_USER=minioadmin MINIO_ROOT_PASSWORD=minioadmin"
	for name, c := range map[string]struct {
		volumes, first, lost, second string
		refused                      bool
	}{
		"forgotten":         {"d1", own, "", "", true},
		"empty":             {"d1", own, "", "MINIO_ROOT_USER= MINIO_ROOT_PASSWORD=", true},
		"first volume lost": {"d{1...2}", own, "d1", "", true},
		"always default":    {"d1", "", "", "", false},
		"default by choice": {"d1", own, "", usual, false},
	} {
		p, root, err := planFor(t, "server ROOT/"+c.volumes, "MINIO_BROWSER=off "+c.first, nil)
		testkit.Must(t, err)
		testkit.Must(t, p.createDrives())
		p.markOwnRoot()
		if c.lost != "" {
			testkit.Must(t, os.RemoveAll(filepath.Join(root, c.lost)))
		}
		line, err := cmdline.Parse([]string{"server", filepath.Join(root, c.volumes)}, flags)
		testkit.Must(t, err)
		_, err = newPlan(line, strings.Fields("MINIO_BROWSER=off "+c.second), root)
		if refused := err != nil && strings.Contains(err.Error(), "set MINIO_ROOT_USER"); refused != c.refused {
			t.Errorf("%s: got %v, want a refusal: %t", name, err, c.refused)
		}
	}
}
