package rows_test

import (
	"testing"
	"time"

	"cairn/s3api/objects/rows"
	"cairn/storage/base/errs"
	"cairn/storage/topology"
	"cairn/test/testkit/iamtest"
)

type part struct {
	Name string `json:"name"`
	Why  string `json:"why,omitempty" since:"7"`
}

// row has a field of format 7 at every depth.
type row struct {
	At    time.Time        `json:"at"`
	Limit int              `json:"limit,omitempty" since:"7"`
	One   *part            `json:"one,omitempty"`
	None  *part            `json:"none,omitempty"`
	List  []part           `json:"list,omitempty"`
	By    map[string]*part `json:"by,omitempty"`
}

// older is row as it was in format 6.
type older struct {
	At   time.Time             `json:"at"`
	One  *olderPart            `json:"one,omitempty"`
	None *olderPart            `json:"none,omitempty"`
	List []olderPart           `json:"list,omitempty"`
	By   map[string]*olderPart `json:"by,omitempty"`
}

type olderPart struct {
	Name string `json:"name"`
}

// TestFormats: before the store has format 7, a cairn version that knows only format 6 can read the rows. After that,
// all fields are written. The value itself does not change.
func TestFormats(t *testing.T) {
	p := part{"a", "b"}
	v := &row{At: time.Unix(1_800_000_000, 0).UTC(), Limit: 7, One: &p, List: []part{p}, By: map[string]*part{"x": &p}}
	text, err := rows.Encode(v, topology.Format6)
	if err != nil {
		t.Fatal(err)
	}
	was := older{}
	if err := rows.Decode("test", "key", text, &was); err != nil || was.One.Name != "a" || was.List[0].Name != "a" || was.By["x"].Name != "a" || !was.At.Equal(v.At) {
		t.Errorf("%s: %+v, %v", text, was, err)
	}
	if v.Limit != 7 || p.Why != "b" {
		t.Errorf("the value has changed: %+v", v)
	}
	if text, err = rows.Encode(v, topology.Format7); err != nil {
		t.Fatal(err)
	}
	now := row{}
	if err := rows.Decode("test", "key", text, &now); err != nil || now.Limit != 7 || now.One.Why != "b" || now.List[0].Why != "b" || now.By["x"].Why != "b" {
		t.Errorf("%s: %+v, %v", text, now, err)
	}
	if err := rows.Decode("test", "key", text, &was); !errs.Is(err, errs.Corrupt) {
		t.Errorf("a field that is not known, which may be a limit: %v", err)
	}
}

// TestPutGoesByTheStore: a change writes rows in the current format of the store.
func TestPutGoesByTheStore(t *testing.T) {
	m := &iamtest.Meta{Format: topology.Format6}
	for format, want := range map[topology.Format]int{topology.Format6: 0, topology.Format7: 7} {
		m.Format = format
		if err := rows.Change(t.Context(), m, "test", func(t *rows.Tx) error { return t.Put("key", &row{Limit: 7}) }); err != nil {
			t.Fatal(err)
		}
		got := row{}
		if err := rows.Decode("test", "key", m.Rows()["key"].Value, &got); err != nil || got.Limit != want {
			t.Errorf("format %d: %+v, %v", format, got, err)
		}
	}
}
