/* Stands where QGIS has the programs of GDAL, of which no build for Windows is at hand. Tells how it was started, and fails. */
#include <stdio.h>
#include <stdlib.h>

int main(int count, char **arguments) {
    const char *data = getenv("PROJ_DATA");
    fprintf(stderr, "ERROR 1: started %s with %s\n", arguments[0], data ? data : "no data");
    return 1;
}
