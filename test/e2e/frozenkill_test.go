//go:build e2e

package e2e

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"cairn/storage/topology"
	"cairn/test/testkit"
	"cairn/test/testkit/tier"
	"cairn/test/testkit/wait"
)

func TestFrozenProcessSurvivesCrashesDuringItsConversion(t *testing.T) {
	tier.Release(t)
	withFrozen(t, convertedReleases(), frozenProcess, crashDuringConversion)
}

func TestFrozenNodesSurviveCrashesDuringTheirConversion(t *testing.T) {
	tier.Release(t)
	withFrozen(t, convertedReleases(), frozenCluster, crashDuringConversion)
}

// crashDuringConversion kills all processes when the first file names the new format, when all do, and then later and
// later, until a start has finished. What a kill interrupts exactly varies between runs.
func crashDuringConversion(t *testing.T, s *thawed) {
	crashWhen := func(what string, reached func() bool) {
		for _, p := range s.all {
			p.launch()
		}
		if !wait.Poll(clusterMax, time.Millisecond, reached) {
			t.Fatalf("timed out before %s", what)
		}
		for _, p := range s.all {
			p.kill()
		}
	}
	files := s.formatFiles()
	crashWhen("a file names the new format", func() bool { return countConverted(files) > 0 })
	t.Logf("the first kill has left %d of %d files converted", countConverted(files), len(files))
	crashWhen("all files name the new format", func() bool { return countConverted(files) == len(files) })
	for delay, ready := 100*time.Millisecond, false; !ready; delay *= 2 {
		if delay > clusterMax {
			t.Fatal("the store does not become ready")
		}
		end := time.Now().Add(delay)
		crashWhen("the delay", func() bool {
			time.Sleep(10 * time.Millisecond)
			ready = s.all[0].isReady()
			return ready || time.Now().After(end)
		})
	}
	startAll(s.all)
	s.wantConverted()
	s.wantVerified()
	s.wantContents(s.all[0], "after the crashes")
	s.writeNew(s.all[0])(s.all[len(s.all)-1])
}

// formatFiles returns the files that name the format, of all processes.
func (s *thawed) formatFiles() (files []string) {
	for _, p := range s.all {
		drives, err := filepath.Glob(filepath.Join(p.data, "*", "*", "drive.json"))
		testkit.Must(s.t, err)
		files = append(append(files, drives...), filepath.Join(p.data, "drives.json"))
	}
	return files
}

func countConverted(files []string) (count int) {
	for _, path := range files {
		var file struct{ Format uint32 }
		text, err := os.ReadFile(path)
		if err == nil && json.Unmarshal(text, &file) == nil && file.Format == uint32(topology.FormatOldest) {
			count++
		}
	}
	return count
}

// isReady reports whether the process listens and passes its health check.
func (p *process) isReady() bool {
	resp, err := http.Get("http://" + p.admin + "/health/ready")
	if err != nil {
		return false
	}
	resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}
