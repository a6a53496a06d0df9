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

// amount is the space that versions of objects use.
type amount struct {
	Objects       int64 `json:"objects"` // current versions
	Bytes         int64 `json:"bytes"`
	Previous      int64 `json:"previous"` // noncurrent versions
	PreviousBytes int64 `json:"previous_bytes"`
	Markers       int64 `json:"markers"` // delete markers that are current: deleted files
}

func (a *amount) add(e *client.Entry) {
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

func (a *amount) all() int64 { return a.Bytes + a.PreviousBytes }

// part is the amount of a folder, or of an age.
type part struct {
	Name string `json:"name"`
	amount
}

// ages returns the limits of the age groups in which files are counted, in days; the last group has no limit.
func ages() []int { return []int{30, 180, 365, 0} }

const (
	foldersKnown = 10_000 // maximum number of folders that are counted separately
	foldersSent  = 200
)

// usageLine contains what is known so far.
type usageLine struct {
	Total   amount `json:"total"`
	Folders []part `json:"folders"` // directly below the prefix, the largest first; "": files that are in no folder there
	Others  int    `json:"others"`  // folders that are not listed
	Ages    []part `json:"ages"`    // younger than this number of days; 0: all older ones
	At      string `json:"at,omitempty"`
}

// counting counts everything below a prefix.
type counting struct {
	prefix  string
	now     time.Time
	total   amount
	folders map[string]*amount
	ages    []amount
}

func (n *counting) add(e *client.Entry) {
	n.total.add(e)
	name := ""
	if i := strings.IndexByte(e.Key[len(n.prefix):], '/'); i >= 0 {
		name = e.Key[len(n.prefix):][:i+1]
	}
	f := n.folders[name]
	if f == nil {
		if len(n.folders) >= foldersKnown {
			name = "…"
		}
		if f = n.folders[name]; f == nil {
			f = &amount{}
			n.folders[name] = f
		}
	}
	f.add(e)
	age := int(n.now.Sub(e.Modified) / (24 * time.Hour))
	for i, days := range ages() {
		if age < days || days == 0 {
			n.ages[i].add(e)
			break
		}
	}
}

func (n *counting) line(at string) usageLine {
	l := usageLine{Total: n.total, At: at, Folders: []part{}}
	for name, a := range n.folders {
		l.Folders = append(l.Folders, part{name, *a})
	}
	slices.SortFunc(l.Folders, func(a, b part) int {
		return cmp.Or(cmp.Compare(b.all(), a.all()), cmp.Compare(a.Name, b.Name))
	})
	l.Others = max(0, len(l.Folders)-foldersSent)
	l.Folders = l.Folders[:min(len(l.Folders), foldersSent)]
	for i, days := range ages() {
		l.Ages = append(l.Ages, part{strconv.Itoa(days), n.ages[i]})
	}
	return l
}

// usage streams what uses space below a prefix: by folder and by age, with previous versions. The totals of whole
// buckets are known without a walk: see /v1/usage of the admin API.
func (c *console) usage(w http.ResponseWriter, r *http.Request, p *Person) {
	q := r.URL.Query()
	n := &counting{prefix: q.Get("prefix"), now: c.cfg.Now(), folders: map[string]*amount{}, ages: make([]amount, len(ages()))}
	c.walking(w, func(out *stream) error {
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
		if e := client.AsError(err); e != nil && e.Status == http.StatusForbidden && n.total == (amount{}) { // the user may list files, but not versions
			err = c.walk(r, p, q.Get("bucket"), n.prefix, currentOnly, count)
		}
		if err == nil {
			err = out.send(n.line(""))
		}
		return err
	})
}
