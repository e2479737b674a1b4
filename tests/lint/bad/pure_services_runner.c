#include "runner/replica.h"
