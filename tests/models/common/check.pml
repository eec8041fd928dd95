// The vocabulary of all models: properties, rules and goals. Each has a name of type mtype.

// Check() asserts a safety property. The property is a hidden variable, so that Spin prints its
// name instead of the expanded condition.
#define Check(property, condition) property = (condition); assert(property)

// Rule(name) is true unless the model is compiled with -DWITHOUT=name.
#ifndef WITHOUT
#define WITHOUT 0
#endif
#define Rule(name) (WITHOUT != name)
// A condition that the rule `name` imposes on an action.
#define Require(name, condition) (!Rule(name) || (condition))

// Goal() marks a state that must be reachable. With -DGOAL=name, Spin reports a path to that state.
#ifndef GOAL
#define GOAL 0
#endif
hidden byte goal_is_unreached;
#define Goal(name, condition) Check(goal_is_unreached, GOAL != name || !(condition))

#define Max(a, b) ((a) > (b) -> (a) : (b))
#define Min(a, b) ((a) < (b) -> (a) : (b))
// An `if` statement that does nothing, instead of blocking, if the condition is false.
#define When(condition) if :: else :: (condition) ->
#define End fi
