#include <weft/config.h>
