package model

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Script is one history: a setup and a list of steps. Its text form is what a failure prints, and what the files in
// testdata contain.
type Script struct {
	Setup  uint64 // unless 0, the script is only checkSetup with this seed
	Sites  []SiteSetup
	Limits Limits
	Years  int // of use before the first step: see site.age
	Steps  []Step
}

func (s Script) withSteps(steps []Step) Script {
	s.Steps = steps
	return s
}

// networkSeed determines jitter and packet loss.
func (s Script) networkSeed() uint64 {
	if len(s.Steps) == 0 {
		return 0
	}
	return uint64(s.Steps[0].Variant)
}

// SiteSetup describes a store before the first step.
type SiteSetup struct {
	Name              string // one of siteNames, or oldStore
	Layout            string // a key of layouts
	Format            int    // of the data, until the step "finalize"
	EncryptedMetadata bool   // before the step "finalize"; the newest format always encrypts it
}

// Step is one operation with its arguments. Every argument is valid in every state, so any subset of a script's steps
// is a script, too. A step whose operation is not possible at that time is skipped.
type Step struct {
	Operation string
	Site      string
	Bucket    string
	Key       string
	Variant   int           // selects among the operation's forms and targets
	Pause     time.Duration // of simulated time, after the step

	// A step has at most one of these.
	During  Interruption
	Durable bool // a copy of the site loses its power at the response, and must have the change
}

const (
	siteFormat = "site %s layout=%s format=%s encrypted-metadata=%t"
	stepFormat = "%s %s %s %s variant=%d pause=%s"

	// newestWord stands for newestFormat in a script, so that a saved script also guards the formats of later releases.
	newestWord = "newest"
)

func (s SiteSetup) String() string {
	format := strconv.Itoa(s.Format)
	if s.Format == newestFormat {
		format = newestWord
	}
	return fmt.Sprintf(siteFormat, s.Name, s.Layout, format, s.EncryptedMetadata)
}

func (s Step) String() string {
	text := fmt.Sprintf(stepFormat, s.Operation, s.Site, s.Bucket, s.Key, s.Variant, s.Pause)
	switch {
	case s.During.Fault != "":
		return text + " during=" + s.During.String()
	case s.Durable:
		return text + " durable"
	}
	return text
}

func (s Script) String() string {
	if s.Setup != 0 {
		return fmt.Sprintf("setup %d\n", s.Setup)
	}
	var b strings.Builder
	for _, site := range s.Sites {
		fmt.Fprintln(&b, site)
	}
	if len(s.Limits) > 0 {
		fmt.Fprintln(&b, s.Limits)
	}
	if s.Years > 0 {
		fmt.Fprintln(&b, "years", s.Years)
	}
	for _, step := range s.Steps {
		fmt.Fprintln(&b, step)
	}
	return b.String()
}

// ParseScript parses the text form of a script. It ignores empty lines, and comments from # to the end of a line.
func ParseScript(text string) (Script, error) {
	var seed uint64
	if _, err := fmt.Sscanf(text, "setup %d", &seed); err == nil && seed != 0 {
		return Script{Setup: seed}, nil
	}
	var s Script
	for n, line := range strings.Split(strings.TrimPrefix(text, "\ufeff"), "\n") {
		line, _, _ = strings.Cut(line, "#")
		var err error
		switch line = strings.TrimSpace(line); {
		case line == "":
		case strings.HasPrefix(line, "site "):
			err = s.parseSite(line)
		case strings.HasPrefix(line, "limits "):
			s.Limits, err = parseLimits(line)
		case strings.HasPrefix(line, "years "):
			_, err = fmt.Sscanf(line, "years %d", &s.Years)
		default:
			err = s.parseStep(line)
		}
		if err != nil {
			return Script{}, fmt.Errorf("line %d (%q) is invalid: %w", n+1, line, err)
		}
	}
	if len(s.Sites) == 0 {
		return Script{}, fmt.Errorf("the script has no site: begin it with a line like %q", SiteSetup{"west", "one-drive", newestFormat, true})
	}
	return s, nil
}

func (s *Script) parseSite(line string) error {
	site := SiteSetup{Format: newestFormat}
	var format string
	if _, err := fmt.Sscanf(line, siteFormat, &site.Name, &site.Layout, &format, &site.EncryptedMetadata); err != nil {
		return fmt.Errorf("want the form %q: %w", siteFormat, err)
	}
	if format != newestWord {
		number, err := strconv.Atoi(format)
		if err != nil || number < oldestFormat || number > newestFormat {
			return fmt.Errorf("the format must be %s, or a number from %d to %d", newestWord, oldestFormat, newestFormat)
		}
		site.Format = number
	}
	if _, ok := layouts()[site.Layout]; !ok {
		return fmt.Errorf("there is no layout %q", site.Layout)
	}
	if s.hasSite(site.Name) {
		return fmt.Errorf("site %q is defined twice", site.Name)
	}
	s.Sites = append(s.Sites, site)
	return nil
}

func (s *Script) parseStep(line string) error {
	var step Step
	var pause string
	_, err := fmt.Sscanf(line, stepFormat, &step.Operation, &step.Site, &step.Bucket, &step.Key, &step.Variant, &pause)
	if err != nil {
		return fmt.Errorf("want the form %q: %w", stepFormat, err)
	}
	if step.Pause, err = time.ParseDuration(pause); err != nil {
		return err
	}
	if _, ok := operationNamed(step.Operation); !ok {
		return fmt.Errorf("there is no operation %q", step.Operation)
	}
	if !s.hasSite(step.Site) {
		return fmt.Errorf("no earlier line defines site %q", step.Site)
	}
	if step.Variant < 0 {
		return fmt.Errorf("the variant must not be negative")
	}
	switch options := strings.Fields(line)[len(strings.Fields(stepFormat)):]; {
	case len(options) == 0:
	case len(options) == 1 && options[0] == "durable":
		step.Durable = true
	case len(options) == 1 && strings.HasPrefix(options[0], "during="):
		step.During, err = parseInterruption(strings.TrimPrefix(options[0], "during="))
	default:
		err = fmt.Errorf("want either durable or during=FAULT@TRIGGER:N after the pause, got %q", options)
	}
	s.Steps = append(s.Steps, step)
	return err
}

func (s *Script) hasSite(name string) bool {
	for _, site := range s.Sites {
		if site.Name == name {
			return true
		}
	}
	return false
}
