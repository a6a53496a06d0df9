package model

// protect chooses another protection level. The drills check the sentence of status while the data is rewritten.
func protect(c *call) error {
	if !c.site.mayReshape() {
		return errSkip
	}
	args := []string{oneOf(c, "auto", "auto", "none", "redundant-disks", "drives=1", "drives=2", "node", "node+drive", "zone")}
	if class := oneOf(c, "", "", "", "STANDARD", "STANDARD_IA", "GLACIER"); class != "" {
		args = append(args, "--class", class)
	}
	c.site.reshape() // even without a response, the level may have been recorded
	return c.do("protect", args...)
}
