package config

// RequireRegion records that the operator has set the region, even if its value equals the default.
func (c *Config) RequireRegion() { c.regionRequired = true }

// AcceptsAnyRegion reports whether clients may sign for any region, because the operator has set none.
func (c *Config) AcceptsAnyRegion() bool { return !c.regionRequired && c.Region == Default().Region }
