//go:build e2e

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"cairn/test/testkit/tier"
)

// Pages and forms fit any width, and the keyboard reaches everything.
func TestConsoleFormsFitTheScreen(t *testing.T) {
	tier.Release(t)
	s := newFormStage(t)
	for name, f := range formTests() {
		if name == "website-xml" { // another bucket has that
			continue
		}
		s.part(t, name, func(t *testing.T) {
			s.t = t
			s.size(1280, 900)
			s.opens(name, f)
			s.checkPage(name)
			s.checkKeyboard(name)
			for _, wide := range []int{360, 480, 768, 1024, 2000} {
				s.size(wide, 800)
				var over []string
				if err := s.run(`(() => { const w = document.documentElement.clientWidth; const within = document.querySelector('dialog[open]') || document.body;
					return [...within.querySelectorAll('*')].filter((e) => e.checkVisibility() && e.getBoundingClientRect().right > w + 1 && !e.closest('.tabs, pre, .scroll, .off-screen, .skip')).map((e) => e.outerHTML.slice(0, 100)).slice(0, 3); })()`, &over); err != nil || len(over) > 0 {
					t.Errorf("at %d pixels this is cut off: %q %v", wide, over, err)
				}
				s.shot(fmt.Sprint("form-", name, "-", wide))
			}
		})
	}
}

// TestConsoleMoveKeepsAll: a file that is moved to a folder keeps its name and everything else, and a tag that looks
// like another notation stays one tag.
func TestConsoleMoveKeepsAll(t *testing.T) {
	tier.Release(t)
	s := newFormStage(t)
	f := formTests()["tags"]
	s.opens("tags", f)
	s.fill("Key", "team: red")
	s.click("Save")
	s.see("Tags saved")
	before := s.state()
	if !slices.Contains(before, "tagging Key=team: red") || slices.Contains(before, "tagging Key=a=b") {
		t.Errorf("the tags are wrong: %q", before)
	}
	s.click("More actions for this file")
	s.click("Rename or move")
	s.fill("New name", "done/")
	s.click("Move")
	s.see("Moved to done/a b+ü.txt")
	if d := difference(before, s.stateOf("done/a b+ü.txt")); len(d) > 0 {
		t.Errorf("after the move:\n  %s", strings.Join(d, "\n  "))
	}
}

// A form never writes over the change of another user.
func TestConsoleFormsNoticeConflicts(t *testing.T) {
	tier.Release(t)
	s := newFormStage(t)
	all := formTests()
	for name, other := range map[string]string{
		"cors":             `forms.put({bucket: 'full'}, 'cors', '<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>PUT</AllowedMethod></CORSRule></CORSConfiguration>')`,
		"public-access":    `forms.put({bucket: 'full'}, 'publicAccessBlock', '<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>')`,
		"tags":             `forms.put({bucket: 'full', key: ` + js(fullObject) + `}, 'tagging', '<Tagging><TagSet><Tag><Key>new</Key><Value>1</Value></Tag></TagSet></Tagging>')`,
		"object":           `forms.put({bucket: 'full', key: ` + js(fullObject) + `}, 'legal-hold', '<LegalHold><Status>OFF</Status></LegalHold>')`,
		"user-permissions": `forms.iam('AddUserToGroup', {GroupName: 'guests', UserName: 'ann'})`,
	} {
		s.part(t, name, func(t *testing.T) {
			s.t = t
			s.opens(name, all[name])
			s.must(other)
			before := s.state()
			e := all[name].edits[0]
			s.must(fmt.Sprintf(`forms.set('%s', %s, %s)`, name, js(e.name), js(e.value)))
			if problem := s.submit(name); !strings.Contains(problem, "Another user changed") {
				t.Errorf("the form says %q", problem)
			}
			if d := difference(before, s.state()); len(d) > 0 {
				t.Errorf("the change of another user is gone:\n  %s", strings.Join(d, "\n  "))
			}
		})
	}
}
