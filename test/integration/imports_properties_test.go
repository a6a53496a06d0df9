//go:build integration

package integration

import (
	"bytes"
	"testing"
	"time"

	"cairn/server/migration/importer"
	"cairn/test/testkit/bubble"
	"cairn/test/testkit/tier"
)

func (c client) hold(path, status string) {
	c.Helper()
	c.do("PUT", path, "legal-hold=", []byte("<LegalHold><Status>"+status+"</Status></LegalHold>"))
}

func (c client) wantHold(path string, want bool) {
	c.Helper()
	if h, _ := c.do("HEAD", path, "", nil); (h.Get("X-Amz-Object-Lock-Legal-Hold") == "ON") != want {
		c.Errorf("%s/%s: legal hold %v, want %v", c.link.Site.Endpoint, path, !want, want)
	}
}

func (c client) wantTag(path, value string) {
	c.Helper()
	if _, doc := c.do("GET", path, "tagging=", nil); !bytes.Contains(doc, []byte(value)) {
		c.Errorf("%s/%s: tags %s, want %s", c.link.Site.Endpoint, path, doc, value)
	}
}

func TestLaterHoldInTheOldStoreIsReported(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 94, 1)
		w.old.makeBucket("locked", locked)
		w.old.put("locked/k", []byte("data"))
		w.old.hold("locked/k", "ON")
		w.start()
		for _, status := range []string{"OFF", "ON", "OFF"} {
			w.new.hold("locked/k", status)
			time.Sleep(10 * time.Second)
			w.old.wantHold("locked/k", status == "ON")
		}
		w.old.hold("locked/k", "ON")
		w.finish(importer.FinishOptions{}, importer.Blocked, "differs locked/k")
		w.new.hold("locked/k", "ON")
		w.finish(importer.FinishOptions{}, importer.Finished)
	})
}

func TestOnlyPropertiesChangedInBothStoresDiffer(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 87, 1)
		w.old.makeBucket("locked", locked)
		retain := func(p *importSite, path string, d time.Duration) {
			until := time.Now().Add(d).UTC().Format(time.RFC3339)
			p.do("PUT", path, "retention=", []byte("<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>"+until+"</RetainUntilDate></Retention>"))
		}
		paths := []string{"locked/here", "locked/retained", "locked/tagged"}
		for _, path := range paths {
			w.old.put(path, []byte("data"))
		}
		w.start(func(o *importer.Options) { o.NoWriteBack = true })
		for _, path := range paths {
			w.new.tag(path, "", "here")
			retain(w.new, path, time.Hour)
		}
		retain(w.old, "locked/retained", 2*time.Hour)
		w.old.tag("locked/tagged", "", "there")
		w.finish(importer.FinishOptions{}, importer.Blocked, "differs locked/retained", "differs locked/tagged")
	})
}

func TestWriteBackKeepsLateProperties(t *testing.T) {
	tier.Integration(t)
	bubble.Test(t, func(t *testing.T) {
		w := newImportWorld(t, 95, 1)
		w.old.makeBucket("locked", locked)
		w.old.put("locked/held", []byte("data"))
		w.old.put("locked/tagged", []byte("data"))
		w.old.hold("locked/held", "ON")
		w.start()
		w.copied()
		w.new.hold("locked/held", "OFF")
		w.new.tag("locked/tagged", "", "early")
		time.Sleep(10 * time.Second)
		w.switched()
		w.old.hold("locked/held", "ON")
		w.old.tag("locked/tagged", "", "late")
		w.new.tag("locked/held", "", "unrelated")
		w.new.hold("locked/tagged", "ON")
		w.new.tag("locked/tagged", "", "rival")
		time.Sleep(10 * time.Second)
		w.finish(importer.FinishOptions{}, importer.Blocked, "differs locked/held", "differs locked/tagged")
		for path, tag := range map[string]string{"locked/held": "unrelated", "locked/tagged": "late"} {
			w.old.wantHold(path, true)
			w.old.wantTag(path, tag)
		}
		if w.status().Unsent == 0 {
			t.Error("all changes count as sent, want the rival tag to be unsent")
		}
	})
}
