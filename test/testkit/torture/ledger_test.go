package torture

import (
	"errors"
	"strings"
	"testing"
)

// told is a store of one key that does what a test says.
type told struct {
	*Ledger
	bodies [][]byte
}

var errSilent = errors.New("no answer")

// put writes the next value, or nothing if remove is set.
func (s *told) put(remove bool, err error) {
	s.Write("k", remove, "a", func(b []byte) error {
		s.bodies = append(s.bodies, b)
		return err
	})
}

// get has a read find what the nth write put, and answers what is wrong with that.
func (s *told) get(n int) error {
	before := len(s.Faults())
	_ = s.Read("k", "b", func() ([]byte, error) { return s.bodies[n], nil })
	return errors.Join(s.Faults()[before:]...)
}

func newTold() *told { return &told{Ledger: NewLedger(7), bodies: [][]byte{nil}} }

func TestVerdicts(t *testing.T) {
	const put, remove = false, true
	for name, test := range map[string]struct {
		do   func(s *told)
		get  []int // one after the other: all but the last are right
		want error
	}{
		"what was written":               {func(s *told) { s.put(put, nil) }, []int{1, 1}, nil},
		"lost":                           {func(s *told) { s.put(put, nil) }, []int{1, 0}, ErrLost},
		"deleted":                        {func(s *told) { s.put(put, nil); s.put(remove, nil) }, []int{0, 0}, nil},
		"deleted comes back":             {func(s *told) { s.put(put, nil); s.put(remove, nil) }, []int{0, 1}, ErrResurrected},
		"overwritten comes back":         {func(s *told) { s.put(put, nil); s.put(put, nil) }, []int{1}, ErrResurrected},
		"not answered, happened":         {func(s *told) { s.put(put, nil); s.put(put, errSilent) }, []int{1, 2}, nil},
		"not answered, undone":           {func(s *told) { s.put(put, nil); s.put(put, errSilent) }, []int{2, 1}, ErrResurrected},
		"delete not answered, undone":    {func(s *told) { s.put(put, nil); s.put(remove, errSilent) }, []int{1, 0, 1}, ErrResurrected},
		"not answered, happens late":     {func(s *told) { s.put(put, errSilent); s.put(put, nil) }, []int{2, 1}, nil},
		"not answered, happens twice":    {func(s *told) { s.put(put, errSilent); s.put(put, nil) }, []int{2, 1, 2}, ErrResurrected},
		"not answered, gone, comes back": {func(s *told) { s.put(put, errSilent) }, []int{0, 1}, nil},
	} {
		s := newTold()
		test.do(s)
		var err error
		for i, n := range test.get {
			if err = s.get(n); err != nil && i+1 < len(test.get) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if !errors.Is(err, test.want) || test.want == nil && err != nil {
			t.Errorf("%s: %v, want %v", name, err, test.want)
		}
	}
}

func TestStrangeBodies(t *testing.T) {
	s := newTold()
	s.put(false, nil)
	s.bodies = append(s.bodies, []byte("short"), append([]byte{}, s.bodies[1]...), Value(99).Body())
	s.bodies[3][len(s.bodies[3])-1] ^= 1
	for i := 2; i < 5; i++ {
		if err := s.get(i); !errors.Is(err, ErrWrong) {
			t.Errorf("%d: %v", i, err)
		}
	}
	var text strings.Builder
	s.Print(&text, "k")
	if n := strings.Count(text.String(), "\n"); n != 8 || !strings.Contains(text.String(), "damaged") {
		t.Error(text.String())
	}
}

// TestReadDuringWrite: a read that began before a write was answered may see either.
func TestReadDuringWrite(t *testing.T) {
	s := newTold()
	s.put(false, nil)
	err := s.Read("k", "b", func() ([]byte, error) {
		s.put(true, nil)
		return s.bodies[1], nil
	})
	if err != nil || len(s.Faults()) > 0 {
		t.Error(err, s.Faults())
	}
	if acked, open, read := s.Counts(); acked != 2 || open != 0 || read != 1 {
		t.Error(acked, open, read)
	}
}
