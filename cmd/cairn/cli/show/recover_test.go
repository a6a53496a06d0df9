package show

import (
	"strings"
	"testing"

	"cairn/server/status"
)

func TestRecoverPlanPromisesOnlyWhatIsLeft(t *testing.T) {
	left, gone := status.RecoverGroup{ID: 1, Left: []status.RecoverCopy{{Drive: "b:/mnt/1"}}}, status.RecoverGroup{ID: 2,
		Refused: "nothing is left"}
	for _, c := range []struct {
		groups   []status.RecoverGroup
		complete bool
	}{{[]status.RecoverGroup{left}, true}, {[]status.RecoverGroup{left, gone}, false}, {[]status.RecoverGroup{gone}, false}} {
		var out strings.Builder
		RecoverPlan(&out, &status.RecoverPlan{Groups: c.groups, Lost: []string{"a"}})
		if text := out.String(); strings.Contains(text, "Everything up to") != c.complete || strings.Contains(text, "restore a backup") == c.complete {
			t.Errorf("the plan says:\n%s", text)
		}
	}
}

func TestOldImagesDoNotHideTheCautionOfASecondRecovery(t *testing.T) {
	var out strings.Builder
	RecoverPlan(&out, &status.RecoverPlan{Images: []string{"/mnt/1"}, Second: true})
	if text := out.String(); !strings.Contains(text, "only old images") || !strings.Contains(text, "is superseded") {
		t.Errorf("want both warnings, got\n%s", text)
	}
}

func TestSecondRecoveryDoesNotUnderstateItsLoss(t *testing.T) {
	for _, refused := range []string{"", "no copy is left"} {
		var out strings.Builder
		RecoverPlan(&out, &status.RecoverPlan{Groups: []status.RecoverGroup{{ID: 1}, {ID: 2, Refused: refused}}, Second: true})
		if text := out.String(); !strings.Contains(text, "all writes of later generations") || strings.Contains(text, "last writes") {
			t.Errorf("want only the warning about all later writes, got\n%s", text)
		}
	}
}
