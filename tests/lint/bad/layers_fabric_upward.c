#include <weft/value.h>
