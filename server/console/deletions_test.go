package console

import (
	"fmt"
	"testing"
	"time"
)

func TestFilesThatWereDeletedTogetherFormOneDeletion(t *testing.T) {
	for name, c := range map[string]struct {
		files [][2]int64 // number and second, in the order of keys
		want  string
	}{
		"a file before the folder":      {[][2]int64{{2, 12}, {1, 10}, {3, 12}}, "5@12 1@10 "},
		"several seconds":               {[][2]int64{{2, 10}, {2, 12}, {2, 11}}, "6@10 "},
		"slow requests":                 {[][2]int64{{1000, 10}, {1000, 20}, {5, 40}}, "2005@10 "},
		"a subfolder before the folder": {[][2]int64{{1, 20}, {1000, 10}, {1, 20}}, "2@20 1000@10 "},
		"a long pause":                  {[][2]int64{{1000, 10}, {1, 100}}, "1@100 1000@10 "},
	} {
		var d deleteTimes
		for _, f := range c.files {
			for range f[0] {
				d.add(time.Unix(f[1], 0))
			}
		}
		got := ""
		for _, g := range d.deletions() {
			got += fmt.Sprintf("%d@%d ", g.Files, g.Since.Unix())
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestManyDeletionsAreLimitedAndAllCounted(t *testing.T) {
	const files = 2 * deleteTimesMax
	var d deleteTimes
	for i := range int64(files) {
		d.add(time.Unix(100*(i*7%files+1), 0))
	}
	all := d.deletions()
	if last := all[len(all)-1]; len(d.seconds) > deleteTimesMax || len(all) != deletionsMax || last.Files != files-deletionsMax+1 || last.Since.Unix() != 100 {
		t.Errorf("%d seconds in memory, and %v; want the latest single files, and all others in the last group", len(d.seconds), all)
	}
}
