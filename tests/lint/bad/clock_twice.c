left_ns = MIN(deadline_ns -
	      MIN(deadline_ns, now_ns()), LONGEST_NS);
