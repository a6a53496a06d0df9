//go:build stores && unix

package main

import (
	"os"
	"path/filepath"
	"testing"
)

// TestOriginalMinIOAndMCGiveTheExpectedResults shows that the expected results are the originals', and that this mc
// also works with MinIO. MINIO and MC name the binaries.
func TestOriginalMinIOAndMCGiveTheExpectedResults(t *testing.T) {
	for name, originals := range map[string]map[string]string{"both": {"minio": "MINIO", "mc": "MC"}, "server": {"minio": "MINIO"}} {
		t.Run(name, func(t *testing.T) {
			c := newContainer(t)
			for name, variable := range originals {
				link := filepath.Join(c.dir, "bin", name)
				if !filepath.IsAbs(os.Getenv(variable)) {
					t.Fatalf("set %s to the absolute path of the original %s", variable, name)
				}
				if err := os.Remove(link); err != nil {
					t.Fatal(err)
				}
				if err := os.Symlink(os.Getenv(variable), link); err != nil {
					t.Fatal(err)
				}
			}
			c.start(hook + `export MINIO_UPDATE=off MINIO_BROWSER=off; exec minio server data --address $S3`)
			c.run(step{wait, 0, ""})
			c.run(commonSteps()...)
			c.run(settingSteps()...)
			c.run(adminSteps()...)
		})
	}
}
