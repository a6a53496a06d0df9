package notification

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"cairn/proto/metapb"
)

// allTexts returns all texts of up to n letters.
func allTexts(letters string, n int) []string {
	all := []string{""}
	for i := 0; len(all[i]) < n; i++ {
		for _, letter := range letters {
			all = append(all, all[i]+string(letter))
		}
	}
	return all
}

func compileMinIO(event, prefix, suffix string) *Rules {
	return Compile(&metapb.NotificationConfig{Rules: []*metapb.NotificationRule{{Minio: true, Events: []string{event}, Prefix: prefix, Suffix: suffix}}})
}

func selectsEvent(r *Rules, event Type, key string) (selected bool) {
	r.Match(event, key, func(int) { selected = true })
	return selected
}

func TestMinIOFiltersAgreeWithRegularExpressions(t *testing.T) {
	keys, translate := allTexts("ab", 5), strings.NewReplacer("*", ".*", "?", "($|.")
	for _, prefix := range allTexts("ab*?", 3) {
		for _, suffix := range allTexts("ab*?", 3) {
			text, rules := prefix+"*"+suffix, compileMinIO("s3:ObjectCreated:Put", prefix, suffix)
			reference := regexp.MustCompile("^" + translate.Replace(text) + strings.Repeat(")", strings.Count(text, "?")) + "$")
			for _, key := range keys {
				if got, want := selectsEvent(rules, ObjectCreatedPut, key), reference.MatchString(key); got != want {
					t.Fatalf("prefix %q and suffix %q select %q: %t, want %t", prefix, suffix, key, got, want)
				}
			}
		}
	}
	if selectsEvent(compileMinIO("s3:ObjectCreated:Put", strings.Repeat("*a", 500), "b*"), ObjectCreatedPut, strings.Repeat("a", 1024)) {
		t.Error("want no match for a key without b") // a matcher that backtracks would never return
	}
}

func TestMinIOEventsIncludeLifecycleActions(t *testing.T) {
	for event, want := range map[string]set{
		"s3:ObjectRemoved:Delete":              1<<ObjectRemovedDelete | 1<<LifecycleExpirationDelete,
		"s3:ObjectRemoved:DeleteMarkerCreated": 1<<ObjectRemovedDeleteMarkerCreated | 1<<LifecycleExpirationDeleteMarkerCreated,
		"s3:ObjectTransition:*":                1 << LifecycleTransition,
		"s3:ObjectRestore:*":                   1<<ObjectRestorePost | 1<<ObjectRestoreCompleted,
		"s3:ObjectTagging:Put":                 1 << ObjectTaggingPut,
		"s3:*":                                 0,
	} {
		if got, err := minioEvents(event); got != want {
			t.Errorf("%s selects %b (%v), want %b", event, got, err, want)
		}
	}
}

func TestMinIOSequencersRiseFromThoseOfMinIO(t *testing.T) {
	last := time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano()
	field := regexp.MustCompile(`"sequencer":"(.*?)"`)
	for i, seq := range []uint64{0, 9, 10, 16, 1 << 40, 1<<62 - 1} {
		e := Event{Type: ObjectCreatedPut, Seq: seq, TimeMS: int64(100 - i)} // clocks can go back
		text := field.FindStringSubmatch(string(e.MinIO()))[1]
		number, err := strconv.ParseInt(text, 16, 64)
		if err != nil || number <= last || text <= fmt.Sprintf("%X", last) {
			t.Errorf("got %s (%v), want a 64-bit number after %X, also as text", text, err, last)
		}
		last = number
	}
}

func TestSameKeysAtMinIOHoldsForAllKeys(t *testing.T) {
	keys := allTexts("ab +", 4)
	for _, prefix := range allTexts("ab+*?", 2) {
		for _, suffix := range allTexts("ab+*?", 2) {
			const event = "s3:ObjectCreated:Put"
			s3 := Compile(&metapb.NotificationConfig{Rules: []*metapb.NotificationRule{{Events: []string{event}, Prefix: prefix, Suffix: suffix}}})
			minio, same := compileMinIO(event, prefix, suffix), true
			for _, key := range keys {
				same = same && selectsEvent(s3, ObjectCreatedPut, key) == selectsEvent(minio, ObjectCreatedPut, key)
			}
			if got := SameKeysAtMinIO(prefix, suffix); got != same {
				t.Errorf("prefix %q and suffix %q: got %t, want %t", prefix, suffix, got, same)
			}
		}
	}
}
