package console

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/s3api/client"
)

var errFull = errors.New("there are enough results")

// usageCount is the space that versions of objects use.
type usageCount struct {
	Objects       int64 `json:"objects"` // current versions
	Bytes         int64 `json:"bytes"`
	Previous      int64 `json:"previous"` // noncurrent versions
	PreviousBytes int64 `json:"previous_bytes"`
	Markers       int64 `json:"markers"` // delete markers that are current: deleted files
}

func (a *usageCount) add(e *client.Entry) {
	switch {
	case e.Marker && e.Latest:
		a.Markers++
	case e.Marker:
	case e.Latest:
		a.Objects++
		a.Bytes += e.Size
	default:
		a.Previous++
		a.PreviousBytes += e.Size
	}
}

func (a *usageCount) totalBytes() int64 { return a.Bytes + a.PreviousBytes }

// usageGroup is the amount of a folder, or of an age.
type usageGroup struct {
	Name string `json:"name"`
	usageCount
}

// ageLimits returns the limits of the age groups in which files are counted, in days; the last group has no limit.
func ageLimits() []int { return []int{30, 180, 365, 0} }

const (
	foldersCountedMax = 10_000 // maximum number of folders that are counted separately
	foldersSentMax    = 200
)

// usageLine contains what is known so far.
type usageLine struct {
	Total   usageCount   `json:"total"`
	Folders []usageGroup `json:"folders"` // directly below the prefix, the largest first; "": files that are in no folder there
	Others  int          `json:"others"`  // folders that are not listed
	Ages    []usageGroup `json:"ages"`    // younger than this number of days; 0: all older ones
	At      string       `json:"at,omitempty"`
}

// usageCounter counts everything below a prefix.
type usageCounter struct {
	prefix  string
	now     time.Time
	total   usageCount
	folders map[string]*usageCount
	ages    []usageCount
}

func (n *usageCounter) add(e *client.Entry) {
	n.total.add(e)
	name := ""
	if i := strings.IndexByte(e.Key[len(n.prefix):], '/'); i >= 0 {
		name = e.Key[len(n.prefix):][:i+1]
	}
	f := n.folders[name]
	if f == nil {
		if len(n.folders) >= foldersCountedMax {
			name = "…"
		}
		if f = n.folders[name]; f == nil {
			f = &usageCount{}
			n.folders[name] = f
		}
	}
	f.add(e)
	age := int(n.now.Sub(e.Modified) / (24 * time.Hour))
	for i, days := range ageLimits() {
		if age < days || days == 0 {
			n.ages[i].add(e)
			break
		}
	}
}

func (n *usageCounter) line(at string) usageLine {
	l := usageLine{Total: n.total, At: at, Folders: []usageGroup{}}
	for name, a := range n.folders {
		l.Folders = append(l.Folders, usageGroup{name, *a})
	}
	slices.SortFunc(l.Folders, func(a, b usageGroup) int {
		return cmp.Or(cmp.Compare(b.totalBytes(), a.totalBytes()), cmp.Compare(a.Name, b.Name))
	})
	l.Others = max(0, len(l.Folders)-foldersSentMax)
	l.Folders = l.Folders[:min(len(l.Folders), foldersSentMax)]
	for i, days := range ageLimits() {
		l.Ages = append(l.Ages, usageGroup{strconv.Itoa(days), n.ages[i]})
	}
	return l
}

// usage streams what uses space below a prefix: by folder and by age, with previous versions. The totals of whole
// buckets are known without a walk: see /v1/usage of the admin API.
func (c *console) usage(w http.ResponseWriter, r *http.Request, p *Person) {
	q := r.URL.Query()
	n := &usageCounter{prefix: q.Get("prefix"), now: c.cfg.Now(), folders: map[string]*usageCount{}, ages: make([]usageCount, len(ageLimits()))}
	c.serveStream(w, func(out *stream) error {
		count := func(page []client.Entry) error {
			for i := range page {
				n.add(&page[i])
			}
			if !out.due() || len(page) == 0 {
				return nil
			}
			return out.send(n.line(page[len(page)-1].Key))
		}
		err := c.walk(r, p, q.Get("bucket"), n.prefix, allVersions, count)
		if e := client.AsError(err); e != nil && e.Status == http.StatusForbidden && n.total == (usageCount{}) { // the user may list files, but not versions
			err = c.walk(r, p, q.Get("bucket"), n.prefix, currentOnly, count)
		}
		if err == nil {
			err = out.send(n.line(""))
		}
		return err
	})
}
