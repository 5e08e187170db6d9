package intercept

// MethodsWithRule returns the methods in the rule table. A method maps to false if its rule denies every caller.
func MethodsWithRule() map[string]bool {
	methods := map[string]bool{}
	for method, r := range rules {
		methods[method] = r.callers != noCaller
	}
	return methods
}
