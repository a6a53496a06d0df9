//go:build integration

package integration

import (
	"os"
	"path/filepath"
	"testing"

	"cairn/test/testkit"
	"cairn/test/testkit/tier"
)

func TestCommandsThatTakeAccessAwayWaitForTheSecondary(t *testing.T) {
	tier.Integration(t)
	twoSites(t, func(w *world) {
		w.mirrored("docs")
		w.west.root.do("PUT docs/k", "data")
		w.west.createKey("payroll")
		ann, bob := w.west.addUser("ann", "docs"), w.west.addUser("bob", "docs")
		w.west.drain()
		w.east.as(ann.AccessKey, ann.SecretKey).gets("GET docs/k", "data")
		for _, command := range []string{"bucket private docs", "bucket show docs"} {
			w.west.do(command+" --endpoint http://west:9000", "this site", "Site east has its own share links")
		}
		w.east.do("bucket private docs --endpoint http://east:9000", "Site west has its own share links")
		w.west.do("user disable ann")
		w.cut() // immediately, so that only the command can have sent it
		w.east.as(ann.AccessKey, ann.SecretKey).rejects("GET docs/k", "", "InvalidAccessKeyId")

		file := filepath.Join(t.TempDir(), "store.yaml")
		testkit.Must(t, os.WriteFile(file, []byte("users: {bob: {disabled: true}}"), 0o600))
		const s3 = " --endpoint http://west:9000"
		w.west.do("user enable ann")
		w.west.do("bucket public docs" + s3)
		var outputs []string
		for _, line := range []string{
			"user disable ann", "user password ann", "user delete ann --yes", "user disable bob --key " + bob.AccessKey,
			"keys disable alias/payroll", "keys delete alias/payroll --yes", "bucket private docs --yes" + s3, "apply " + file + s3,
		} {
			outputs = append(outputs, w.west.fails(line, "a failover would undo it", "site east"))
		}
		testkit.Excerpts(t)(outputs...)
		w.west.do("apply "+file+s3, "a failover would undo it") // it finds nothing to change, and only warns
		w.west.do("apply --plan " + file + s3)
		w.west.as(bob.AccessKey, bob.SecretKey).rejects("GET docs/k", "", "InvalidAccessKeyId")
	})
}
