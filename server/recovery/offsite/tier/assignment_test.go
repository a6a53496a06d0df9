package tier_test

import (
	"fmt"
	"testing"

	"cairn/server/recovery/offsite/tier"
	"cairn/storage/base/errs"
)

func TestOnlyNamedClassesChangeTheirPlace(t *testing.T) {
	for text, want := range map[string]string{
		"glacier=cloud/cold/A DEEP_ARCHIVE=cloud/cold/A": "out [DEEP_ARCHIVE GLACIER], home [], media ",
		"hdd,STANDARD=ssd":             "out [], home [], media hdd,STANDARD=ssd",
		"GLACIER=hdd,DEEP_ARCHIVE=any": "out [], home [GLACIER DEEP_ARCHIVE], media GLACIER=hdd",
	} {
		a, err := tier.ParseAssignment(text)
		if got := fmt.Sprintf("out %v, home %v, media %s", a.Out, a.Home, a.Media); got != want || err != nil {
			t.Errorf("%s: got %q and %v, want %q", text, got, err, want)
		}
	}
}

func TestAssignmentsThatCannotWorkAreRefused(t *testing.T) {
	for _, text := range []string{
		"STANDARD=cloud/cold", "INTELLIGENT_TIERING=cloud/cold", "cloud/cold", "GLACIER=cloud/", "GLACIER=cloud/cold,hdd",
		"GLACIER=cloud/cold,GLACIER_IR=cloud/other", "DEEP_ARCHIVE=cloud/cold,DEEP_ARCHIVE=any",
	} {
		if _, err := tier.ParseAssignment(text); !errs.Is(err, errs.InvalidArgument) {
			t.Errorf("%s: got %v, want InvalidArgument", text, err)
		}
	}
}
